/*
 * The operations that JavaScript calls by name. Each reads byte strings, checks their lengths, and fills `out`. A list is the
 * concatenation of its items. Integers have 32 bits, in the machine's byte order. Nothing here depends on Node.js.
 */
#ifndef THSM_OPERATIONS_H
#define THSM_OPERATIONS_H

#include <string.h>

#include "openssl.h"
#include "scalar.h"

enum { MAX_ARGUMENTS = 9, MAX_PARTIES = 255 };

/* As `Status` in base/native/elliptic.ts. A positive status is the number of a party whose round message is invalid. */
enum { DONE = 0, REJECTED = -1, FAULTY = -2, ERASED = -3, FAILED = -4 };

typedef struct {
  uint8_t *at;
  size_t length;
} bytes;

struct curve;
typedef int operation(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS]);

struct curve {
  const char *name;
  struct order order;
  /* These are NULL for Ed25519. */
  const EC_GROUP *group;
  operation *multiply_base;
};

/* FAILED for an unknown name, a wrong length, or a lack of memory. Unless the status is DONE, `out` is zeroed. */
int run_operation(const char *name, const char *curve, bytes out, const bytes in[MAX_ARGUMENTS]);

/* symmetric.c. These need no curve. */
operation gcm_encrypt, gcm_decrypt, shake, hmac_sha256, x25519;
/* nist.c */
operation p256_multiply_base, nist_common_sums, nist_sum, nist_verify;
bool nist_are_points(const struct curve *curve, bytes points);
/* p384.c */
operation p384_multiply_base;
/* prss.c */
operation prss_key_commitments, prss_commit, prss_answer;
/* frost.c */
operation frost_commit, frost_respond, frost_verify;

static inline int32_t integer_at(bytes list, size_t index)
{
  int32_t integer;
  memcpy(&integer, list.at + sizeof integer * index, sizeof integer);
  return integer;
}

#endif
