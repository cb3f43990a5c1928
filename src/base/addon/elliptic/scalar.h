/* Constant-time arithmetic modulo a group's order. OpenSSL's public functions for this take time that depends on the values. */
#ifndef THSM_SCALAR_H
#define THSM_SCALAR_H

#include "constant-time.h"

enum { MAX_LIMBS = 6, MAX_SCALAR = 8 * MAX_LIMBS };

/* Reduced and in Montgomery form, with the least significant limb first. */
typedef struct {
  uint64_t limb[MAX_LIMBS];
} scalar;

struct order {
  /* Bytes of an encoded scalar: 32 or 48. */
  size_t length;
  bool is_little_endian;
  scalar modulus, r_squared, r_cubed;
  /* −1/modulus mod 2^64 */
  uint64_t inverse;
};

void order_init(struct order *q, const uint8_t *modulus, size_t length, bool is_little_endian);
/* Reduces up to 2·q->length bytes. `length` is a multiple of 8. */
scalar scalar_decode(const struct order *q, const uint8_t *bytes, size_t length);
void scalar_encode(const struct order *q, uint8_t *bytes, scalar a);
/* Whether the q->length bytes are below the order. The answer is public. */
bool scalar_is_reduced(const struct order *q, const uint8_t *bytes);
/* Whether they are also not 0. */
bool scalar_is_invertible(const struct order *q, const uint8_t *bytes);
/* For a public integer. */
scalar scalar_of(const struct order *q, int32_t integer);
scalar scalar_add(const struct order *q, scalar a, scalar b);
scalar scalar_subtract(const struct order *q, scalar a, scalar b);
scalar scalar_multiply(const struct order *q, scalar a, scalar b);
scalar scalar_invert(const struct order *q, scalar a);

#endif
