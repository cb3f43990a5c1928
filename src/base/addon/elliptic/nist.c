/* The points that OpenSSL computes: all of P-256, and the public ones of P-384. A point is encoded as x ‖ y. */
#include <stdlib.h>

#include "key-tables.h"
#include "operations.h"

enum { MAX_TERMS = 9 };

/* OpenSSL's objects for one operation. Freeing them overwrites them. */
struct workspace {
  const EC_GROUP *group;
  size_t length;
  BN_CTX *context;
  BIGNUM *x, *y;
  EC_POINT *points[MAX_TERMS + 2];
};

/* Call `finish` even if this fails. */
static bool begin(struct workspace *w, const struct curve *curve, size_t points)
{
  *w = (struct workspace){curve->group, curve->order.length, BN_CTX_new(), BN_new(), BN_new(), {NULL}};
  for (size_t i = 0; i < points; i++)
    if ((w->points[i] = EC_POINT_new(w->group)) == NULL) return false;
  return w->context != NULL && w->x != NULL && w->y != NULL;
}

static int finish(struct workspace *w, bool good)
{
  for (size_t i = 0; i < MAX_TERMS + 2; i++) EC_POINT_clear_free(w->points[i]);
  BN_clear_free(w->x);
  BN_clear_free(w->y);
  BN_CTX_free(w->context);
  return good ? DONE : FAILED;
}

/* False unless the coordinates are reduced and on the curve. */
static bool decode(struct workspace *w, EC_POINT *point, const uint8_t *encoded)
{
  uint8_t uncompressed[1 + 2 * MAX_SCALAR] = {4};
  memcpy(uncompressed + 1, encoded, 2 * w->length);
  return EC_POINT_oct2point(w->group, point, uncompressed, 1 + 2 * w->length, w->context) == 1;
}

/* False for the point at infinity. */
static bool encode(struct workspace *w, uint8_t *encoded, const EC_POINT *point)
{
  return EC_POINT_get_affine_coordinates(w->group, point, w->x, w->y, w->context) == 1 &&
         BN_bn2binpad(w->x, encoded, (int)w->length) > 0 && BN_bn2binpad(w->y, encoded + w->length, (int)w->length) > 0;
}

bool nist_are_points(const struct curve *curve, bytes points)
{
  struct workspace w;
  bool good = begin(&w, curve, 1);
  for (size_t at = 0; good && at < points.length; at += 2 * w.length) good = decode(&w, w.points[0], points.at + at);
  return finish(&w, good) == DONE;
}

/* Secret, reduced scalars → their multiples of the base point. OpenSSL computes its own ECDSA nonces' points in this way. */
int p256_multiply_base(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  struct workspace w;
  BIGNUM *factor = BN_new();
  bool good = begin(&w, curve, 1) && factor != NULL && in[0].length % w.length == 0 && out.length == 2 * in[0].length;
  if (good) BN_set_flags(factor, BN_FLG_CONSTTIME);
  for (size_t at = 0; good && at < in[0].length; at += w.length) {
    /* BN_bin2bn skips leading zero bytes, which would show in its time. The leading 1 is masked off afterwards. */
    uint8_t padded[1 + MAX_SCALAR] = {1};
    memcpy(padded + 1, in[0].at + at, w.length);
    good = BN_bin2bn(padded, (int)w.length + 1, factor) != NULL && BN_mask_bits(factor, 8 * (int)w.length) == 1 &&
           EC_POINT_mul(w.group, w.points[0], factor, NULL, NULL, w.context) == 1 && encode(&w, out.at + 2 * at, w.points[0]);
  }
  BN_clear_free(factor);
  return finish(&w, good);
}

/* Σ factor·point over the workspace's first points. EC_POINT_mul would take as long as for factors of full length. */
static bool sum_small(struct workspace *w, EC_POINT *sum, bytes factors, size_t row, size_t terms)
{
  bool good = EC_POINT_set_to_infinity(w->group, sum), has_begun = false;
  for (int bit = 31; good && bit >= 0; bit--) {
    if (has_begun) good = EC_POINT_dbl(w->group, sum, sum, w->context);
    for (size_t i = 0; good && i < terms; i++) {
      const int64_t factor = integer_at(factors, row * terms + i);
      if ((((factor < 0 ? -factor : factor) >> bit) & 1) == 0) continue;
      has_begun = true;
      /* sum − P = −(−sum + P) */
      good = (factor > 0 || EC_POINT_invert(w->group, sum, w->context)) &&
             EC_POINT_add(w->group, sum, sum, w->points[i], w->context) &&
             (factor > 0 || EC_POINT_invert(w->group, sum, w->context));
    }
  }
  return good;
}

/*
 * Public points by party and then by input, and rows of one integer factor per party → for each input, the sum that all rows
 * give. It is zeros if the rows disagree, if the sum is infinity, or if a point is invalid.
 */
int nist_common_sums(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  const bytes points = in[0], factors = in[1];
  const size_t size = 2 * curve->order.length, terms = out.length == 0 ? 0 : points.length / out.length;
  if (terms == 0 || terms > MAX_TERMS || out.length % size != 0 || points.length != terms * out.length) return FAILED;
  const size_t rows = factors.length / (4 * terms);
  struct workspace w;
  const bool good = begin(&w, curve, terms + 2) && rows > 0 && factors.length == rows * 4 * terms;
  EC_POINT *first = w.points[terms], *other = w.points[terms + 1];
  for (size_t at = 0; good && at < out.length; at += size) {
    bool agree = true;
    for (size_t i = 0; agree && i < terms; i++) agree = decode(&w, w.points[i], points.at + i * out.length + at);
    agree = agree && sum_small(&w, first, factors, 0, terms);
    for (size_t row = 1; agree && row < rows; row++)
      agree = sum_small(&w, other, factors, row, terms) && EC_POINT_cmp(w.group, first, other, w.context) == 0;
    if (!agree || !encode(&w, out.at + at, first)) memset(out.at + at, 0, size);
  }
  return finish(&w, good);
}

/* Public points, and a public scalar for each → Σ scalar·point. It is zeros for infinity. REJECTED for an invalid point. */
int nist_sum(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  const bytes points = in[0], scalars = in[1];
  const size_t length = curve->order.length;
  if (out.length != 2 * length || scalars.length % length != 0 || points.length != 2 * scalars.length) return FAILED;
  struct workspace w;
  bool good = begin(&w, curve, 3) && EC_POINT_set_to_infinity(w.group, w.points[1]);
  EC_POINT *sum = w.points[1], *part = w.points[2];
  for (size_t at = 0; good && at < scalars.length; at += length) {
    static const uint8_t zeros[MAX_SCALAR];
    if (!decode(&w, w.points[0], points.at + 2 * at)) {
      finish(&w, false);
      return REJECTED;
    }
    /* Most factors are powers of a party's number. */
    int32_t small = scalars.at[at + length - 2] << 8 | scalars.at[at + length - 1];
    good = memcmp(scalars.at + at, zeros, length - 2) == 0
               ? sum_small(&w, part, (bytes){(uint8_t *)&small, sizeof small}, 0, 1)
               : BN_bin2bn(scalars.at + at, (int)length, w.x) != NULL &&
                     EC_POINT_mul(w.group, part, NULL, w.points[0], w.x, w.context) == 1;
    good = good && EC_POINT_add(w.group, sum, sum, part, w.context);
  }
  if (good && !encode(&w, out.at, sum)) memset(out.at, 0, out.length);
  return finish(&w, good);
}

static bool set_number(const struct order *q, BIGNUM *number, scalar a)
{
  uint8_t encoded[MAX_SCALAR];
  scalar_encode(q, encoded, a);
  return BN_bin2bn(encoded, (int)q->length, number) != NULL;
}

/* FIPS 186-5, section 6.4.2: r must be the x coordinate of (h/s)·G + (r/s)·X. X is the workspace's first point. */
static bool is_valid(struct workspace *w, const struct order *q, const EC_GROUP *table, scalar h, scalar r, scalar inverse_of_s)
{
  EC_POINT *sum = w->points[1], *part = w->points[2];
  if (!set_number(q, w->x, scalar_multiply(q, h, inverse_of_s)) || !set_number(q, w->y, scalar_multiply(q, r, inverse_of_s)))
    return false;
  const bool good = table == NULL ? EC_POINT_mul(w->group, sum, w->x, w->points[0], w->y, w->context) == 1
                                  : EC_POINT_mul(w->group, sum, w->x, NULL, NULL, w->context) == 1 &&
                                        EC_POINT_mul(table, part, w->y, NULL, NULL, w->context) == 1 &&
                                        EC_POINT_add(w->group, sum, sum, part, w->context) == 1;
  uint8_t point[2 * MAX_SCALAR];
  if (!good || !encode(w, point, sum)) return false;
  const scalar x = scalar_decode(q, point, q->length);
  return memcmp(&x, &r, sizeof r) == 0;
}

/* The public key, the messages, and their signatures r ‖ s → a byte for each, which is 1 if the signature is valid. */
int nist_verify(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  const bytes public_key = in[0], messages = in[1], signatures = in[2];
  const struct order *q = &curve->order;
  const size_t length = q->length;
  if (public_key.length != 2 * length || messages.length != out.length * length || signatures.length != 2 * messages.length)
    return FAILED;
  struct workspace w;
  /* Montgomery's trick: one inversion serves all. products[i] is the product of every s before i that is in range. */
  scalar *products = calloc(out.length + 1, sizeof *products);
  if (!begin(&w, curve, 3) || products == NULL || !decode(&w, w.points[0], public_key.at)) {
    free(products);
    return finish(&w, false);
  }
  products[0] = scalar_of(q, 1);
  for (size_t i = 0; i < out.length; i++) {
    const uint8_t *r = signatures.at + 2 * i * length, *s = r + length;
    out.at[i] = scalar_is_invertible(q, r) && scalar_is_invertible(q, s);
    products[i + 1] = out.at[i] ? scalar_multiply(q, products[i], scalar_decode(q, s, length)) : products[i];
  }
  /* For P-384, OpenSSL would ignore a table. */
  EC_GROUP *table = public_key.length == TABLE_KEY ? key_table(w.group, w.points[0], public_key.at, out.length) : NULL;
  scalar inverse = scalar_invert(q, products[out.length]);
  for (size_t i = out.length; i-- > 0;) {
    if (!out.at[i]) continue;
    const uint8_t *r = signatures.at + 2 * i * length, *s = r + length;
    const scalar h = scalar_decode(q, messages.at + i * length, length);
    out.at[i] = is_valid(&w, q, table, h, scalar_decode(q, r, length), scalar_multiply(q, inverse, products[i]));
    inverse = scalar_multiply(q, inverse, scalar_decode(q, s, length));
  }
  EC_GROUP_free(table);
  free(products);
  return finish(&w, true);
}
