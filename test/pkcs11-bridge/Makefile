# The C programs that tests run against the module, plain and with sanitizers. harness.ts calls this with BUILD set.
CFLAGS := -std=c11 -D_GNU_SOURCE -Wall -Wextra -Werror -g $(shell pkg-config --cflags p11-kit-1)
HEADERS := expect.h conformance/suite.h

$(BUILD)/module-test $(BUILD)/asan/module-test: module-test.c
$(BUILD)/guest $(BUILD)/asan/guest: guest.c
$(BUILD)/conformance $(BUILD)/asan/conformance: $(wildcard conformance/*.c)
$(BUILD)/asan/%: CFLAGS += -fsanitize=address,undefined

$(foreach name,module-test guest conformance,$(BUILD)/$(name) $(BUILD)/asan/$(name)): $(HEADERS)
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) $(filter %.c,$^) -o $@ -ldl -pthread
