# Installs and uninstalls the output of `npm run build`:
#   make install [DESTDIR=/stage] [PREFIX=/usr/local] [LIBDIR=…] [SYSCONFDIR=/etc] [UNITDIR=…]
# There are three parts, as in the Debian packages:
#   install-module                 the PKCS#11 module with its p11-kit and AppArmor files
#   install-programs [NODE=FILE]   the programs, which run on a copy of FILE, or else on the Node.js in the PATH
#                    [SITE=DIR]    with the manual, also the output of `npm run site`
#   install-nats NATS_SERVER=FILE  a copy of FILE, and the units of a NATS server; not a part of `install`
PREFIX ?= /usr/local
SYSCONFDIR ?= /etc
UNITDIR ?= /lib/systemd/system
# p11-kit looks for modules in this directory, regardless of PREFIX.
LIBDIR ?= $(shell pkg-config --variable=p11_module_path p11-kit-1)
P11_KIT_MODULES ?= $(shell pkg-config --variable=p11_module_configs p11-kit-1)
# Debian's zsh reads site-functions only below /usr/local.
ZSH_COMPLETIONS ?= $(PREFIX)/share/zsh/$(if $(filter /usr,$(PREFIX)),vendor-completions,site-functions)

PROGRAMS := $(PREFIX)/lib/threshold-hsm
DOC := $(PREFIX)/share/doc/threshold-hsm
MODULE_DOC := $(PREFIX)/share/doc/threshold-hsm-module
COMMANDS := thsm thsm-node thsm-pkcs11d thsm-agent
NATS_UNITS := packaging/systemd/thsm-nats.service packaging/systemd/thsm-agent.service
# npm exports NODE. Only a value on the command line counts.
NODE :=
SITE :=

install_units = for unit in $(1); do \
	  sed 's|/usr/|$(PREFIX)/|g' "$$unit" | install -D -m 644 /dev/stdin "$(DESTDIR)$(UNITDIR)/$${unit\#\#*/}" || exit 1; \
	done

install_tree = find "$(1)" -type f -printf '%P\0' | xargs -0 -I {} install -D -m 644 "$(1)/{}" "$(DESTDIR)$(2)/{}"

SHELL := /bin/bash -o pipefail

all:
	@echo "usage: make install | install-module | install-programs | install-nats | uninstall" >&2; exit 1

install: install-module install-programs

install-module:
	@[ -n "$(LIBDIR)" ] && [ -n "$(P11_KIT_MODULES)" ] || \
	  { echo "cannot find the PKCS#11 module directory: install pkg-config and libp11-kit-dev, or set LIBDIR=… P11_KIT_MODULES=…" >&2; exit 1; }
	install -D -m 644 dist/module/libthsm-pkcs11.so "$(DESTDIR)$(LIBDIR)/libthsm-pkcs11.so"
	install -D -m 644 packaging/threshold-hsm.module "$(DESTDIR)$(P11_KIT_MODULES)/threshold-hsm.module"
	install -D -m 644 packaging/apparmor "$(DESTDIR)$(SYSCONFDIR)/apparmor.d/abstractions/threshold-hsm"
	install -D -m 644 -t "$(DESTDIR)$(MODULE_DOC)/examples" packaging/examples/pkcs11.conf
	install -d "$(DESTDIR)$(SYSCONFDIR)/thsm"

install-programs:
	install -d "$(DESTDIR)$(PREFIX)/bin" "$(DESTDIR)$(SYSCONFDIR)/thsm"
	install -D -m 644 -t "$(DESTDIR)$(PROGRAMS)" package.json LICENSE
	install -D -m 644 -t "$(DESTDIR)$(PROGRAMS)/dist/programs" dist/programs/*
	install -d "$(DESTDIR)$(PROGRAMS)/dist/module"
	ln -sf "$(LIBDIR)/libthsm-pkcs11.so" "$(DESTDIR)$(PROGRAMS)/dist/module/libthsm-pkcs11.so"
	for command in $(COMMANDS); do \
	  chmod 755 "$(DESTDIR)$(PROGRAMS)/dist/programs/$$command.js" && \
	  ln -sf "../lib/threshold-hsm/dist/programs/$$command.js" "$(DESTDIR)$(PREFIX)/bin/$$command" || exit 1; \
	done
ifneq ($(NODE),)
	install -D -m 755 "$(NODE)" "$(DESTDIR)$(PROGRAMS)/bin/node"
	sed -i '1s| node\b| $(PROGRAMS)/bin/node|' $(COMMANDS:%="$(DESTDIR)$(PROGRAMS)/dist/programs/%.js")
endif
	$(call install_units,$(filter-out $(NATS_UNITS),$(wildcard packaging/systemd/*)))
	install -m 755 packaging/reload-knot-zones "$(DESTDIR)$(PROGRAMS)"
	install -D -m 644 packaging/knot-dropin.conf "$(DESTDIR)$(UNITDIR)/knot.service.d/threshold-hsm.conf"
	install -D -m 644 packaging/sysusers.conf "$(DESTDIR)$(PREFIX)/lib/sysusers.d/threshold-hsm.conf"
	install -D -m 644 -t "$(DESTDIR)$(DOC)/examples" packaging/examples/pkcs11d.toml examples/*
	install -D -m 644 -t "$(DESTDIR)$(DOC)/monitoring" packaging/monitoring/*
	install -D -m 644 -t "$(DESTDIR)$(PREFIX)/share/man/man1" dist/share/man/man1/*
	install -D -m 644 -t "$(DESTDIR)$(PREFIX)/share/man/man5" dist/share/man/man5/*
	install -D -m 644 -t "$(DESTDIR)$(PREFIX)/share/man/man8" dist/share/man/man8/*
	install -D -m 644 -t "$(DESTDIR)$(PREFIX)/share/bash-completion/completions" dist/share/bash-completion/*/thsm
	install -D -m 644 -t "$(DESTDIR)$(ZSH_COMPLETIONS)" dist/share/zsh/*/_thsm
	for page in LICENSE *.md docs/*.md docs/*/* nats/* compose/README.md test/*.md test/*/README.md tools/README.md; do \
	  install -D -m 644 "$$page" "$(DESTDIR)$(DOC)/$$page" || exit 1; \
	done
ifneq ($(SITE),)
	$(call install_tree,$(SITE),$(DOC)/html)
endif

install-nats:
	@[ -n "$(NATS_SERVER)" ] || { echo "specify the nats-server to install: NATS_SERVER=FILE" >&2; exit 1; }
	install -D -m 755 "$(NATS_SERVER)" "$(DESTDIR)$(PROGRAMS)/bin/nats-server"
	$(call install_units,$(NATS_UNITS))
	install -D -m 644 packaging/nats-server-dropin.conf "$(DESTDIR)$(UNITDIR)/nats-server.service.d/threshold-hsm.conf"
	install -D -m 644 packaging/sysusers-nats.conf "$(DESTDIR)$(PREFIX)/lib/sysusers.d/threshold-hsm-nats.conf"

# Configuration and data are not removed.
uninstall:
	rm -rf "$(DESTDIR)$(PROGRAMS)" "$(DESTDIR)$(DOC)" "$(DESTDIR)$(MODULE_DOC)"
	rm -f "$(DESTDIR)$(LIBDIR)/libthsm-pkcs11.so" "$(DESTDIR)$(P11_KIT_MODULES)/threshold-hsm.module"
	rm -f "$(DESTDIR)$(SYSCONFDIR)/apparmor.d/abstractions/threshold-hsm"
	rm -f "$(DESTDIR)$(PREFIX)"/lib/sysusers.d/threshold-hsm{,-nats}.conf
	rm -f "$(DESTDIR)$(UNITDIR)"/{nats-server,knot}.service.d/threshold-hsm.conf
	rm -f $(COMMANDS:%="$(DESTDIR)$(PREFIX)/bin/%")
	rm -f "$(DESTDIR)$(PREFIX)"/share/man/man[158]/thsm{,-*}.[158]
	rm -f "$(DESTDIR)$(PREFIX)/share/bash-completion/completions/thsm" "$(DESTDIR)$(ZSH_COMPLETIONS)/_thsm"
	rm -f $(foreach unit,$(notdir $(wildcard packaging/systemd/*)),"$(DESTDIR)$(UNITDIR)/$(unit)")

.PHONY: all install install-module install-programs install-nats uninstall
