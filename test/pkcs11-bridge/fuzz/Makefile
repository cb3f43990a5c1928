# `make replay`: without clang; `make fuzz`: libFuzzer; `make no-memory`: each allocation fails once. Into $(BUILD).
BUILD ?= build
CC := cc
MODULE := ../../../src/pkcs11-bridge/module
# What talks to the world is replaced by in-process.c.
SOURCES := $(filter-out $(addprefix $(MODULE)/,config.c socket.c log.c),$(sort $(wildcard $(MODULE)/*.c))) in-process.c
FLAGS := -std=gnu23 -D_GNU_SOURCE -Wall -Wextra $(WERROR) -g -O1 -fno-omit-frame-pointer -pthread -I$(MODULE) \
  $(shell pkg-config --cflags p11-kit-1) -fsanitize=address,undefined -fno-sanitize-recover=undefined
WRAP := -Wl,--wrap=clock_gettime,--wrap=poll
WRAP_MEMORY := -Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc
HEADERS := $(wildcard *.h $(MODULE)/*.h) Makefile
# The sanitizers make compiling slow, so each compiler translates each file once.
objects = $(patsubst %.c,$(BUILD)/$(1)/%.o,$(notdir $(SOURCES)))
vpath %.c $(MODULE)

replay: $(BUILD)/replay-replies $(BUILD)/replay-calls
fuzz: $(BUILD)/fuzz-replies $(BUILD)/fuzz-calls
no-memory: $(BUILD)/no-memory

$(BUILD)/replay-%: $(BUILD)/cc/%.o $(BUILD)/cc/replay.o $(call objects,cc)
	$(CC) $(FLAGS) $^ $(WRAP) -o $@

$(BUILD)/fuzz-%: $(BUILD)/clang/%.o $(call objects,clang)
	clang-22 $(FLAGS) -fsanitize=fuzzer $^ $(WRAP) -o $@

$(BUILD)/no-memory: $(BUILD)/cc/no-memory.o $(call objects,cc)
	$(CC) $(FLAGS) $^ $(WRAP) $(WRAP_MEMORY) -o $@

$(BUILD)/cc/%.o: %.c $(HEADERS) | $(BUILD)/cc
	$(CC) $(FLAGS) -c $< -o $@

$(BUILD)/clang/%.o: %.c $(HEADERS) | $(BUILD)/clang
	clang-22 $(FLAGS) -fsanitize=fuzzer -c $< -o $@

$(BUILD)/cc $(BUILD)/clang:
	mkdir -p $@

.SECONDARY:
.PHONY: replay fuzz no-memory
