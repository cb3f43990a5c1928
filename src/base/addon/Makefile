# Builds kernel.node and elliptic.node into $(BUILD), against the stable Node-API: one build serves every supported Node.js.
BUILD ?= build
CC ?= cc
# Debian 12's cross compilers know C23 only as c2x.
STD ?= c23
# The gate sets this to -Werror.
WERROR ?=
# The headers of the package node-api-headers, or else Node's own.
NODE_INCLUDE ?= $(or $(wildcard ../../../node_modules/node-api-headers/include),$(shell node -p 'path.join(process.execPath, "../../include/node")'))
WARN := -Wall -Wextra -Wconversion -Wsign-conversion -Wshadow $(WERROR)
HARDEN := -fstack-protector-strong -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2

# The PKCS#11 module's configuration is read by the module's own code.
MODULE := ../../pkcs11-bridge/module
SOURCES := kernel.c module-config.c power.c montgomery.c $(MODULE)/config.c

COMPILE = $(CC) -std=$(STD) -D_GNU_SOURCE -DNAPI_VERSION=8 $(WARN) -isystem "$(NODE_INCLUDE)" $(HARDEN) -O2 -fPIC -fvisibility=hidden \
  $(CFLAGS) -shared -Wl,-z,relro,-z,now,-z,noexecstack $(LDFLAGS)
# The elliptic arithmetic needs a 64-bit processor. Others cannot run a node.
IS_64_BIT := $(shell $(CC) $(CFLAGS) -dM -E - </dev/null | grep __SIZEOF_INT128__)

.PHONY: all
all: $(BUILD)/kernel.node $(if $(IS_64_BIT),$(BUILD)/elliptic.node)

$(BUILD)/kernel.node: $(SOURCES) functions.h lanes.h montgomery.h $(MODULE)/config.h Makefile
	mkdir -p $(BUILD)
	$(COMPILE) -o $@ $(SOURCES)

# This is a separate file because it loads only where Node.js exports OpenSSL. nodelete keeps its tables when a thread exits.
$(BUILD)/elliptic.node: $(wildcard elliptic/*.[ch]) Makefile
	mkdir -p $(BUILD)
	$(COMPILE) -pthread -Wl,-z,nodelete -o $@ $(filter %.c,$^)
