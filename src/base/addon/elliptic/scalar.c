#include "scalar.h"

#include <endian.h>
#include <string.h>

/* Inlined functions get the number of limbs as a constant, so that these loops are unrolled. */
#define EACH_LIMB(i, first) _Pragma("GCC unroll 6") for (size_t i = first; i < limbs; i++)

/* Returns the borrow. */
INLINE uint64_t subtract(size_t limbs, scalar *difference, const scalar *a, const scalar *b)
{
  uint64_t borrow = 0;
  EACH_LIMB(i, 0) {
    const wide limb = (wide)a->limb[i] - b->limb[i] - borrow;
    difference->limb[i] = (uint64_t)limb;
    borrow = (uint64_t)(limb >> 64) & 1;
  }
  return borrow;
}

/* Reduces a number below twice the order. `carry` is its bit above the limbs. */
INLINE scalar reduce_once(const struct order *q, size_t limbs, scalar a, uint64_t carry)
{
  scalar less = {{0}};
  const uint64_t keep = mask_of(subtract(limbs, &less, &a, &q->modulus) & (carry ^ 1));
  EACH_LIMB(i, 0) less.limb[i] ^= (less.limb[i] ^ a.limb[i]) & keep;
  return less;
}

INLINE scalar add(const struct order *q, size_t limbs, scalar a, scalar b)
{
  wide sum = 0;
  EACH_LIMB(i, 0) {
    sum = (sum >> 64) + a.limb[i] + b.limb[i];
    a.limb[i] = (uint64_t)sum;
  }
  return reduce_once(q, limbs, a, (uint64_t)(sum >> 64));
}

/* a·b/R (Koç, Acar and Kaliski, 1996). `a` need not be reduced: the total stays below twice the order, because `b` is. */
INLINE scalar multiply(const struct order *q, size_t limbs, scalar a, scalar b)
{
  scalar total = {{0}};
  uint64_t carry = 0;
  EACH_LIMB(i, 0) {
    wide product = (wide)a.limb[i] * b.limb[0] + total.limb[0];
    const uint64_t factor = (uint64_t)product * q->inverse;
    wide reduced = (wide)factor * q->modulus.limb[0] + (uint64_t)product;
    EACH_LIMB(j, 1) {
      product = (wide)a.limb[i] * b.limb[j] + total.limb[j] + (uint64_t)(product >> 64);
      reduced = (wide)factor * q->modulus.limb[j] + (uint64_t)product + (uint64_t)(reduced >> 64);
      total.limb[j - 1] = (uint64_t)reduced;
    }
    const wide top = (product >> 64) + (reduced >> 64) + carry;
    total.limb[limbs - 1] = (uint64_t)top;
    carry = (uint64_t)(top >> 64);
  }
  return reduce_once(q, limbs, total, carry);
}

scalar scalar_add(const struct order *q, scalar a, scalar b) { return q->length == 32 ? add(q, 4, a, b) : add(q, 6, a, b); }

scalar scalar_subtract(const struct order *q, scalar a, scalar b)
{
  subtract(MAX_LIMBS, &b, &q->modulus, &b);
  return scalar_add(q, a, b);
}

scalar scalar_multiply(const struct order *q, scalar a, scalar b)
{
  return q->length == 32 ? multiply(q, 4, a, b) : multiply(q, 6, a, b);
}

/* a^(q−2). The lowest limb of each order is above 2. */
scalar scalar_invert(const struct order *q, scalar a)
{
  scalar power = scalar_of(q, 1), exponent = q->modulus;
  exponent.limb[0] -= 2;
  for (size_t bit = 8 * q->length; bit-- > 0;) {
    power = scalar_multiply(q, power, power);
    if ((exponent.limb[bit / 64] >> (bit % 64)) & 1) power = scalar_multiply(q, power, a);
  }
  return power;
}

/* The limbs of an encoded number, without its `skipped` least significant bytes. */
static scalar limbs_of(const struct order *q, const uint8_t *bytes, size_t length, size_t skipped)
{
  scalar a = {{0}};
  for (size_t i = 0; i < q->length && skipped + i < length; i += 8) {
    uint64_t word;
    memcpy(&word, bytes + (q->is_little_endian ? skipped + i : length - 8 - skipped - i), 8);
    a.limb[i / 8] = q->is_little_endian ? le64toh(word) : be64toh(word);
  }
  return a;
}

scalar scalar_decode(const struct order *q, const uint8_t *bytes, size_t length)
{
  const scalar low = scalar_multiply(q, limbs_of(q, bytes, length, 0), q->r_squared);
  if (length <= q->length) return low;
  return scalar_add(q, low, scalar_multiply(q, limbs_of(q, bytes, length, q->length), q->r_cubed));
}

void scalar_encode(const struct order *q, uint8_t *bytes, scalar a)
{
  a = scalar_multiply(q, (scalar){{1}}, a);
  for (size_t i = 0; i < q->length; i++)
    bytes[q->is_little_endian ? i : q->length - 1 - i] = (uint8_t)(a.limb[i / 8] >> (8 * (i % 8)));
}

bool scalar_is_reduced(const struct order *q, const uint8_t *bytes)
{
  scalar a = limbs_of(q, bytes, q->length, 0);
  uint64_t borrow = subtract(q->length / 8, &a, &a, &q->modulus);
  DECLASSIFY(&borrow, sizeof borrow);
  return borrow == 1;
}

bool scalar_is_invertible(const struct order *q, const uint8_t *bytes)
{
  uint64_t bits = 0;
  for (size_t i = 0; i < q->length; i++) bits |= bytes[i];
  uint64_t is_zero = mask_of((bits - 1) >> 63);
  DECLASSIFY(&is_zero, sizeof is_zero);
  return !is_zero && scalar_is_reduced(q, bytes);
}

scalar scalar_of(const struct order *q, int32_t integer)
{
  scalar a = {{(uint64_t)(integer < 0 ? -(int64_t)integer : integer)}};
  if (integer < 0) subtract(q->length / 8, &a, &q->modulus, &a);
  return scalar_multiply(q, a, q->r_squared);
}

void order_init(struct order *q, const uint8_t *modulus, size_t length, bool is_little_endian)
{
  *q = (struct order){.length = length, .is_little_endian = is_little_endian, .r_squared = {{1}}, .inverse = 1};
  q->modulus = limbs_of(q, modulus, length, 0);
  /* Each step of Newton's iteration doubles the number of correct bits. */
  for (int i = 0; i < 6; i++) q->inverse *= 2 + q->modulus.limb[0] * q->inverse;
  for (size_t i = 0; i < 2 * 8 * length; i++) q->r_squared = scalar_add(q, q->r_squared, q->r_squared);
  q->r_cubed = scalar_multiply(q, q->r_squared, q->r_squared);
}
