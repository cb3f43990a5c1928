/* The group of Ed25519 (RFC 8032). Scalars are 32 bytes, little-endian and reduced. */
#ifndef THSM_EDWARDS_H
#define THSM_EDWARDS_H

#include "field25519.h"

/* x/z and y/z, with t = xy/z. */
typedef struct {
  field x, y, z, t;
} point;

/* A point that is prepared for addition: y + x, y − x, 2z and 2dt. */
typedef struct {
  field sum, difference, z2, t2d;
} addend;

/* A multiple of a point: 1 to 8 times the point, and the factor in base 16 with digits from −8 to 8. */
struct term {
  addend multiples[8];
  int8_t digits[64];
};

/* These take constant time. */
point edwards_multiply_base(const uint8_t factor[32]);
point edwards_add(point a, point b);
void edwards_encode(uint8_t bytes[32], point a);

/* These are for public values only. */

/* False unless the bytes are the canonical encoding of a point of order L. */
bool edwards_decode(point *a, const uint8_t bytes[32]);
void edwards_term(struct term *term, const uint8_t factor[32], point a);
point edwards_sum(const struct term *terms, size_t count);

#endif
