# Builds libthsm-pkcs11.so into $(BUILD): `make`; with sanitizers for tests: `make asan`; for other machines and C
# libraries: `make aarch64`, `make musl`; `make clean`. The fuzzers are built in test/pkcs11-bridge/fuzz.
BUILD ?= build
CC ?= cc
# Debian 12's cross compilers know C23 only as c2x.
STD ?= c23
# The gate sets this to -Werror.
WERROR ?=
CSTD := -std=$(STD) -D_GNU_SOURCE
WARN := -Wall -Wextra -Wconversion -Wsign-conversion -Wshadow -Wstrict-prototypes -Wmissing-prototypes \
  -Wold-style-definition -Wpointer-arith -Wcast-qual -Wformat=2 -Wnull-dereference -Wvla $(WERROR)
HARDEN := -fstack-protector-strong -fstack-clash-protection -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2
# nodelete: the fork handler and threads inside calls must outlive a dlclose() by the application.
LINK := -shared -pthread -Wl,--version-script=exports.map \
  -Wl,-z,relro,-z,now,-z,noexecstack,-z,nodelete,-z,defs
HEADERS := $(shell pkg-config --cflags p11-kit-1)

NAME := libthsm-pkcs11.so
SOURCES := $(sort $(wildcard *.c))
COMMON := $(CSTD) $(WARN) $(HEADERS) -fPIC -fvisibility=hidden -pthread -g

all: $(BUILD)/$(NAME)
asan: $(BUILD)/asan/$(NAME)

$(BUILD)/$(NAME): $(SOURCES:%.c=$(BUILD)/obj/%.o) exports.map
	$(CC) $(CFLAGS) $(LINK) $(LDFLAGS) -o $@ $(filter %.o,$^)

$(BUILD)/asan/$(NAME): $(SOURCES:%.c=$(BUILD)/asan/obj/%.o)
	$(CC) -fsanitize=address,undefined -shared -pthread $(LDFLAGS) -o $@ $^

# The build id covers the debugging information, which would otherwise name this directory.
$(BUILD)/obj/%.o: %.c $(wildcard *.h) Makefile | $(BUILD)/obj
	$(CC) $(COMMON) $(HARDEN) "-ffile-prefix-map=$$PWD=." -O2 $(CFLAGS) -c -o $@ $<

$(BUILD)/asan/obj/%.o: %.c $(wildcard *.h) Makefile | $(BUILD)/asan/obj
	$(CC) $(COMMON) -O1 -fno-omit-frame-pointer -fsanitize=address,undefined \
	  -fno-sanitize-recover=undefined -c -o $@ $<

# PKCS#11's declarations are the same everywhere; everything else comes from the other compiler's own library.
aarch64:
	$(MAKE) BUILD=$(BUILD)/aarch64 CC=aarch64-linux-gnu-gcc STD=c2x all

musl:
	$(MAKE) BUILD=$(BUILD)/musl CC=musl-gcc STD=c2x all

$(BUILD)/obj $(BUILD)/asan/obj:
	mkdir -p $@

clean:
	rm -rf $(BUILD)/obj $(BUILD)/asan $(BUILD)/aarch64 $(BUILD)/musl $(BUILD)/$(NAME)

.PHONY: all asan aarch64 musl clean
