/*
 * Constant-time arithmetic modulo p = 2^255 − 19, in five limbs of 51 bits. Every function accepts limbs below 2^53 − 76.
 * All except `plus` return limbs below 2^51 + 2^16, so an argument may be the sum of up to three results.
 */
#ifndef THSM_FIELD25519_H
#define THSM_FIELD25519_H

#include "constant-time.h"

typedef struct {
  uint64_t limb[5];
} field;

#define LIMB_MASK ((UINT64_C(1) << 51) - 1)

INLINE field carried(wide r0, wide r1, wide r2, wide r3, wide r4)
{
  r1 += (uint64_t)(r0 >> 51);
  r2 += (uint64_t)(r1 >> 51);
  r3 += (uint64_t)(r2 >> 51);
  r4 += (uint64_t)(r3 >> 51);
  /* r4 is below 2^109, because it has no product with 19. */
  const uint64_t low = ((uint64_t)r0 & LIMB_MASK) + 19 * (uint64_t)(r4 >> 51);
  return (field){{low & LIMB_MASK, ((uint64_t)r1 & LIMB_MASK) + (low >> 51), (uint64_t)r2 & LIMB_MASK,
                  (uint64_t)r3 & LIMB_MASK, (uint64_t)r4 & LIMB_MASK}};
}

INLINE field plus(field f, field g)
{
  const uint64_t *a = f.limb, *b = g.limb;
  return (field){{a[0] + b[0], a[1] + b[1], a[2] + b[2], a[3] + b[3], a[4] + b[4]}};
}

/* Adds 4p, so that no limb is negative. */
INLINE field minus(field f, field g)
{
  const uint64_t *a = f.limb, *b = g.limb, m = LIMB_MASK;
  const uint64_t r0 = a[0] + 4 * (m - 18) - b[0], r1 = a[1] + 4 * m - b[1], r2 = a[2] + 4 * m - b[2], r3 = a[3] + 4 * m - b[3],
                 r4 = a[4] + 4 * m - b[4];
  return (field){{(r0 & m) + 19 * (r4 >> 51), (r1 & m) + (r0 >> 51), (r2 & m) + (r1 >> 51), (r3 & m) + (r2 >> 51),
                  (r4 & m) + (r3 >> 51)}};
}

INLINE field times(field f, field g)
{
  const wide a0 = f.limb[0], a1 = f.limb[1], a2 = f.limb[2], a3 = f.limb[3], a4 = f.limb[4];
  const uint64_t *b = g.limb, c1 = 19 * b[1], c2 = 19 * b[2], c3 = 19 * b[3], c4 = 19 * b[4];
  return carried(a0 * b[0] + a1 * c4 + a2 * c3 + a3 * c2 + a4 * c1,
                 a0 * b[1] + a1 * b[0] + a2 * c4 + a3 * c3 + a4 * c2,
                 a0 * b[2] + a1 * b[1] + a2 * b[0] + a3 * c4 + a4 * c3,
                 a0 * b[3] + a1 * b[2] + a2 * b[1] + a3 * b[0] + a4 * c4,
                 a0 * b[4] + a1 * b[3] + a2 * b[2] + a3 * b[1] + a4 * b[0]);
}

INLINE field square(field f)
{
  const uint64_t *a = f.limb, c3 = 19 * a[3], c4 = 19 * a[4];
  const wide d0 = 2 * a[0], d1 = 2 * a[1], d2 = 2 * a[2], d3 = 2 * a[3];
  return carried((wide)a[0] * a[0] + d1 * c4 + d2 * c3,
                 d0 * a[1] + d2 * c4 + (wide)a[3] * c3,
                 d0 * a[2] + (wide)a[1] * a[1] + d3 * c4,
                 d0 * a[3] + d1 * a[2] + (wide)a[4] * c4,
                 d0 * a[4] + d1 * a[3] + (wide)a[2] * a[2]);
}

/* f^(2^count)·g */
static inline field shifted(field f, int count, field g)
{
  while (count-- > 0) f = square(f);
  return times(f, g);
}

/* f^((p−5)/8), from which inverses, square roots and characters follow. Each x_n is f^(2^n − 1). */
static inline field root_power(field f)
{
  const field x2 = shifted(f, 1, f), x5 = shifted(shifted(x2, 2, x2), 1, f), x10 = shifted(x5, 5, x5);
  const field x25 = shifted(shifted(x10, 10, x10), 5, x5), x50 = shifted(x25, 25, x25);
  const field x125 = shifted(shifted(x50, 50, x50), 25, x25);
  return shifted(shifted(x125, 125, x125), 2, f);
}

static inline field inverse(field f) { return shifted(root_power(f), 3, shifted(f, 1, f)); }

/* The canonical encoding. */
static inline void field_encode(uint8_t encoded[32], field f)
{
  f = minus(f, (field){{0}});
  /* f is below 2p. It is at least p exactly if f + 19 reaches 2^255. */
  uint64_t carry = 19;
  for (int i = 0; i < 5; i++) carry = (f.limb[i] + carry) >> 51;
  wide rest = 19 * carry;
  for (int i = 0, next = 0; i < 32; i++, rest >>= 8) {
    if (next < 5 && 51 * next < 8 * (i + 1)) {
      rest += f.limb[next] << (51 * next - 8 * i);
      next++;
    }
    encoded[i] = (uint8_t)rest;
  }
  encoded[31] &= 0x7f;
}

/* Ignores bit 255. */
static inline field field_decode(const uint8_t encoded[32])
{
  field f;
  for (int i = 0; i < 5; i++) {
    uint64_t word = 0;
    for (int j = 0; j < 8 && 51 * i / 8 + j < 32; j++) word |= (uint64_t)encoded[51 * i / 8 + j] << (8 * j);
    f.limb[i] = (word >> (51 * i % 8)) & LIMB_MASK;
  }
  return f;
}

#endif
