/* Points of P-256 and P-384, all computed by OpenSSL. A point is encoded as x ‖ y. */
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
int nist_multiply_base(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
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

/* The public key, the messages, and their signatures r ‖ s → a byte for each, which is 1 if the signature is valid. */
int nist_verify(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  const bytes public_key = in[0], messages = in[1], signatures = in[2];
  const size_t length = curve->order.length;
  if (public_key.length != 2 * length || messages.length != out.length * length || signatures.length != 2 * messages.length)
    return FAILED;
  struct workspace w;
  EC_KEY *key = EC_KEY_new();
  ECDSA_SIG *signature = ECDSA_SIG_new();
  bool good = begin(&w, curve, 1) && key != NULL && signature != NULL && decode(&w, w.points[0], public_key.at) &&
              EC_KEY_set_group(key, w.group) && EC_KEY_set_public_key(key, w.points[0]);
  for (size_t i = 0; good && i < out.length; i++) {
    const uint8_t *halves = signatures.at + 2 * i * length;
    BIGNUM *r = BN_bin2bn(halves, (int)length, NULL), *s = BN_bin2bn(halves + length, (int)length, NULL);
    good = ECDSA_SIG_set0(signature, r, s);
    if (good) {
      out.at[i] = ECDSA_do_verify(messages.at + i * length, (int)length, signature, key) == 1;
    } else {
      BN_clear_free(r);
      BN_clear_free(s);
    }
  }
  ECDSA_SIG_free(signature);
  EC_KEY_free(key);
  return finish(&w, good);
}
