/* The table of curves and operations, and the operations on single scalars. */
#include "operations.h"

#include <pthread.h>

#include "edwards.h"
#include "locked.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))

static struct curve curves[3];

/* A curve that this OpenSSL lacks stays without a name. */
static void init_nist(struct curve *curve, const char *name, int identifier, int length, operation *multiply)
{
  uint8_t order[MAX_SCALAR];
  curve->group = EC_GROUP_new_by_curve_name(identifier);
  if (curve->group == NULL || BN_bn2binpad(EC_GROUP_get0_order(curve->group), order, length) != length) return;
  order_init(&curve->order, order, (size_t)length, false);
  curve->multiply_base = multiply;
  curve->name = name;
}

static void init_curves(void)
{
  static const uint8_t order[32] = {0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6,
                                    0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde, 0x14, [31] = 0x10};
  order_init(&curves[0].order, order, sizeof order, true);
  curves[0].name = "ed25519";
  init_nist(&curves[1], "p256", NID_X9_62_prime256v1, 32, p256_multiply_base);
  init_nist(&curves[2], "p384", NID_secp384r1, 48, p384_multiply_base);
}

static int is_reduced(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  (void)out;
  return in[0].length == curve->order.length && scalar_is_reduced(&curve->order, in[0].at) ? DONE : REJECTED;
}

/* A number of twice a scalar's length → the scalar. */
static int reduce(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  const struct order *q = &curve->order;
  if (out.length != q->length || in[0].length != 2 * q->length) return FAILED;
  scalar_encode(q, out.at, scalar_decode(q, in[0].at, in[0].length));
  return DONE;
}

/* a, b, c → a·b + c */
static int multiply_add(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  const struct order *q = &curve->order;
  scalar values[3];
  for (size_t i = 0; i < 3; i++) {
    if (in[i].length != q->length || out.length != q->length) return FAILED;
    values[i] = scalar_decode(q, in[i].at, q->length);
  }
  scalar_encode(q, out.at, scalar_add(q, scalar_multiply(q, values[0], values[1]), values[2]));
  return DONE;
}

/* A scalar → its multiple of the base point. REJECTED if it is 0 or not reduced. */
static int multiply_base(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  if (in[0].length != curve->order.length || !scalar_is_invertible(&curve->order, in[0].at)) return REJECTED;
  if (curve->group != NULL) return curve->multiply_base(curve, out, in);
  if (out.length != 32) return FAILED;
  edwards_encode(out.at, edwards_multiply_base(in[0].at));
  return DONE;
}

static const struct {
  const char *name;
  operation *edwards, *nist, *without_curve;
} operations[] = {
    {"isReduced", is_reduced, is_reduced, NULL},
    {"reduce", reduce, reduce, NULL},
    {"multiplyAdd", multiply_add, multiply_add, NULL},
    {"multiplyBase", multiply_base, multiply_base, NULL},
    {"commit", frost_commit, prss_commit, NULL},
    {"answer", frost_respond, prss_answer, NULL},
    {"verify", frost_verify, nist_verify, NULL},
    {"keyCommitments", NULL, prss_key_commitments, NULL},
    {"commonSums", NULL, nist_common_sums, NULL},
    {"sum", NULL, nist_sum, NULL},
    {"encrypt", NULL, NULL, gcm_encrypt},
    {"decrypt", NULL, NULL, gcm_decrypt},
    {"shake", NULL, NULL, shake},
    {"hmac", NULL, NULL, hmac_sha256},
    {"x25519", NULL, NULL, x25519},
};

int run_operation(const char *name, const char *curve_name, bytes out, const bytes in[MAX_ARGUMENTS])
{
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, init_curves);
  const struct curve *curve = NULL;
  for (size_t i = 0; i < COUNT(curves); i++)
    if (curves[i].name != NULL && strcmp(curves[i].name, curve_name) == 0) curve = &curves[i];
  operation *run = NULL;
  for (size_t i = 0; i < COUNT(operations); i++) {
    if (strcmp(operations[i].name, name) != 0) continue;
    run = curve == NULL ? operations[i].without_curve : curve->group == NULL ? operations[i].edwards : operations[i].nist;
  }
  const int status = run == NULL ? FAILED : run(curve, out, in);
  if (status != DONE) memset(out.at, 0, out.length);
  /* Node.js would take an error that is left in this thread's queue for one of its own. */
  ERR_clear_error();
  wipe_temporaries();
  return status;
}
