/*
 * Multiples of P-384's base point in constant time. OpenSSL 3.0 uses its generic code for this curve, which branches on values
 * that depend on the factor. The coordinates use the arithmetic of scalar.h, with the field's prime as the modulus.
 */
#include <pthread.h>

#include "operations.h"

enum { LENGTH = 48, DIGITS = 2 * LENGTH };

/* x/z and y/z */
typedef struct {
  scalar x, y, z;
} projective;

static struct order prime;
static scalar constant_b;
/* Row i has 0 to 15 times 16^i·G. */
static projective multiples[DIGITS][16];
static bool is_ready;

static scalar plus(scalar a, scalar b) { return scalar_add(&prime, a, b); }
static scalar minus(scalar a, scalar b) { return scalar_subtract(&prime, a, b); }
static scalar times(scalar a, scalar b) { return scalar_multiply(&prime, a, b); }
static scalar triple(scalar a) { return plus(plus(a, a), a); }

/* Renes, Costello and Batina (EUROCRYPT 2016), algorithm 4. It holds for all points, including equal ones and infinity. */
static projective add(const projective *p, const projective *q)
{
  const scalar xx = times(p->x, q->x), yy = times(p->y, q->y), zz = times(p->z, q->z);
  const scalar xy = minus(times(plus(p->x, p->y), plus(q->x, q->y)), plus(xx, yy));
  const scalar yz = minus(times(plus(p->y, p->z), plus(q->y, q->z)), plus(yy, zz));
  const scalar xz = minus(times(plus(p->x, p->z), plus(q->x, q->z)), plus(xx, zz));
  const scalar u = triple(minus(xz, times(constant_b, zz))), sum = plus(yy, u), difference = minus(yy, u);
  const scalar v = triple(minus(times(constant_b, xz), plus(triple(zz), xx))), w = triple(minus(xx, zz));
  return (projective){minus(times(sum, xy), times(yz, v)), plus(times(sum, difference), times(w, v)),
                      plus(times(difference, yz), times(xy, w))};
}

/* p, b and the coordinates of G. */
static bool read_parameters(uint8_t encoded[4][LENGTH])
{
  EC_GROUP *group = EC_GROUP_new_by_curve_name(NID_secp384r1);
  BIGNUM *n[4] = {BN_new(), BN_new(), BN_new(), BN_new()};
  bool good = group != NULL && EC_GROUP_get_curve(group, n[0], NULL, n[1], NULL) == 1 &&
              EC_POINT_get_affine_coordinates(group, EC_GROUP_get0_generator(group), n[2], n[3], NULL) == 1;
  for (size_t i = 0; i < 4; i++) {
    good = good && n[i] != NULL && BN_bn2binpad(n[i], encoded[i], LENGTH) == LENGTH;
    BN_clear_free(n[i]);
  }
  EC_GROUP_free(group);
  return good;
}

static void list_multiples(void)
{
  uint8_t encoded[4][LENGTH];
  if (!read_parameters(encoded)) return;
  order_init(&prime, encoded[0], LENGTH, false);
  constant_b = scalar_decode(&prime, encoded[1], LENGTH);
  const scalar one = scalar_of(&prime, 1);
  projective base = {scalar_decode(&prime, encoded[2], LENGTH), scalar_decode(&prime, encoded[3], LENGTH), one};
  for (size_t i = 0; i < DIGITS; i++) {
    multiples[i][0] = (projective){.y = one};
    for (size_t j = 1; j < 16; j++) multiples[i][j] = add(&multiples[i][j - 1], &base);
    base = add(&multiples[i][15], &base);
  }
  is_ready = true;
}

/* Reads the whole row. */
static projective look_up(const projective row[16], uint64_t digit)
{
  projective found = {.x = {{0}}};
  for (uint64_t j = 0; j < 16; j++) {
    const uint64_t mask = mask_of(((digit ^ j) - 1) >> 63);
    for (size_t i = 0; i < MAX_LIMBS; i++) {
      found.x.limb[i] |= row[j].x.limb[i] & mask;
      found.y.limb[i] |= row[j].y.limb[i] & mask;
      found.z.limb[i] |= row[j].z.limb[i] & mask;
    }
  }
  return found;
}

/* Secret, reduced scalars → their multiples of the base point. */
int p384_multiply_base(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  (void)curve;
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, list_multiples);
  if (!is_ready || in[0].length % LENGTH != 0 || out.length != 2 * in[0].length) return FAILED;
  for (size_t at = 0; at < in[0].length; at += LENGTH) {
    projective total = multiples[0][0];
    for (size_t i = 0; i < DIGITS; i++) {
      const uint64_t byte = in[0].at[at + LENGTH - 1 - i / 2];
      const projective multiple = look_up(multiples[i], (byte >> (4 * (i % 2))) & 15);
      total = add(&total, &multiple);
    }
    const scalar inverse = scalar_invert(&prime, total.z);
    scalar_encode(&prime, out.at + 2 * at, times(total.x, inverse));
    scalar_encode(&prime, out.at + 2 * at + LENGTH, times(total.y, inverse));
  }
  return DONE;
}
