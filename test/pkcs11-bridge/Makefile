# The C programs that tests run against the module, plain and with sanitizers. harness.ts calls this with BUILD set.
STD ?= c23
CFLAGS := -std=$(STD) -D_GNU_SOURCE -Wall -Wextra $(WERROR) -g $(shell pkg-config --cflags p11-kit-1)
HEADERS := expect.h conformance/suite.h

$(BUILD)/module-test $(BUILD)/asan/module-test: module-test.c
$(BUILD)/guest $(BUILD)/asan/guest: guest.c
$(BUILD)/conformance $(BUILD)/asan/conformance: $(wildcard conformance/*.c)
$(BUILD)/asan/%: CFLAGS += -fsanitize=address,undefined

$(foreach name,module-test guest conformance,$(BUILD)/$(name) $(BUILD)/asan/$(name)): $(HEADERS)
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) $(filter %.c,$^) -o $@ -ldl -pthread

$(BUILD)/paused-clock.so: paused-clock.c
	$(CC) $(CFLAGS) -shared -fPIC $< -o $@

# The module's own object files in simulated surroundings. Only session.c and keys.c are compiled again, with limits that are quick to reach.
MODULE := ../../src/pkcs11-bridge/module
REPLACED := $(addprefix $(MODULE)/,config.c socket.c log.c session.c keys.c)
OBJECTS := $(patsubst $(MODULE)/%.c,$(BUILD)/obj/%.o,$(filter-out $(REPLACED),$(wildcard $(MODULE)/*.c)))

$(BUILD)/refusal-paths: refusal-paths.c fuzz/in-process.c $(MODULE)/session.c $(MODULE)/keys.c $(OBJECTS) fuzz/in-process.h $(HEADERS)
	$(CC) $(CFLAGS) -I$(MODULE) -DSESSION_INDEX_BITS=8 -DLIST_MAX=8192 $(filter %.c %.o,$^) -o $@ -pthread \
	  -Wl,--wrap=clock_gettime,--wrap=poll,--wrap=pthread_cond_timedwait,--wrap=calloc,--wrap=getrandom
