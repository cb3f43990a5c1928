/* Tables of multiples for the P-256 public keys that verify most. With one, a verification takes a third of the time. */
#ifndef THSM_KEY_TABLES_H
#define THSM_KEY_TABLES_H

#include <stdint.h>

#include "openssl.h"

enum { TABLE_KEY = 64 };

/*
 * Counts `uses` of the key. Returns a group with the key as its generator, which the caller frees, or NULL if the key has no
 * table yet. Thread-safe.
 */
EC_GROUP *key_table(const EC_GROUP *group, const EC_POINT *key, const uint8_t encoded[TABLE_KEY], size_t uses);

#endif
