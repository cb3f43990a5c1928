/* Memory for resume tickets and recovery passphrases: locked, not dumped, zero in a forked child. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { TICKET_SIZE = 32, CODE_MAX = 64 };
/* Bytes of a PIN. */
enum { PIN_MIN = 4, PIN_MAX = 255 };

/* Maps the memory, once per process. Returns false if that fails. */
bool secret_open(void);
/* The ticket buffer of a slot, 0…CONFIG_TOKENS_MAX−1. */
uint8_t *secret_ticket(size_t slot);
/* The recovery passphrase buffer of a slot, with CODE_MAX bytes. */
uint8_t *secret_code(size_t slot);
/* Erases every secret. Safe in a forked child and before secret_open(). */
void secret_wipe(void);
