/* A party's secret computations in threshold ECDSA. scheme/ecdsa/native.ts explains the derivation, and test/scheme/native/ecdsa-reference.ts is the reference. */
#include "locked.h"
#include "operations.h"

enum { KEY = 32, BLOCK = 16, NAME = BLOCK - 1, MAX_DRAWN = 2 + 2 * 4, MAX_STREAM = MAX_DRAWN * (MAX_SCALAR + 8) };
enum { NONCE, FACTOR, FIRST_MASK, SECOND_MASK, POLYNOMIALS };

/* The secrets of a batch, in locked memory. */
struct batch {
  uint8_t *block;
  size_t size, inputs;
  uint8_t seed[KEY], stream[MAX_STREAM];
  scalar shares[][POLYNOMIALS];
};

static bool hmac(uint8_t *out, const uint8_t *key, bytes text)
{
  return HMAC(EVP_sha256(), key, KEY, text.at, text.length, out, NULL) != NULL;
}

/* Subset keys and a text → its HMAC under each key, for commitments and round tags. */
int prss_key_commitments(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  (void)curve;
  bool good = out.length == in[0].length && out.length % KEY == 0;
  for (size_t at = 0; good && at < out.length; at += KEY) good = hmac(out.at + at, in[0].at + at, in[1]);
  return good ? DONE : FAILED;
}

static bool fill_stream(EVP_CIPHER_CTX *cipher, uint8_t *stream, size_t length, const uint8_t *name)
{
  for (size_t block = 0; block < length / BLOCK; block++) {
    memcpy(stream + block * BLOCK, name, NAME);
    stream[block * BLOCK + NAME] = (uint8_t)block;
  }
  int written = 0;
  return EVP_CipherUpdate(cipher, stream, &written, stream, (int)length) == 1 && written == (int)length;
}

/*
 * Derives each input's shares from the subset keys, an integer weight for each key and each of its 2 + 2t values, the context
 * and the inputs' names. NULL on failure.
 */
static struct batch *draw(const struct order *q, const bytes in[MAX_ARGUMENTS])
{
  const bytes keys = in[0], weights = in[1], context = in[2], names = in[3];
  const size_t key_count = keys.length / KEY, inputs = names.length / NAME, value_length = q->length + 8;
  if (key_count == 0 || keys.length % KEY != 0 || names.length % NAME != 0 || context.length != 32) return NULL;
  const size_t drawn = weights.length / (4 * key_count), degree = drawn / 2 - 1;
  if (drawn < 4 || drawn > MAX_DRAWN || drawn % 2 != 0 || weights.length != 4 * key_count * drawn) return NULL;
  const size_t size = 8 + sizeof(struct batch) + inputs * POLYNOMIALS * sizeof(scalar);
  uint8_t *block = locked_allocate(size);
  if (block == NULL) return NULL;
  /* An answer is computed twice, usually in the same block. A stuck bit of that memory must not change both results alike. */
  static _Thread_local size_t offset;
  offset ^= 8;
  struct batch *batch = (struct batch *)(block + offset);
  batch->block = block;
  batch->size = size;
  batch->inputs = inputs;
  EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
  bool good = cipher != NULL;
  for (size_t key = 0; good && key < key_count; key++) {
    scalar weight[MAX_DRAWN];
    for (size_t j = 0; j < drawn; j++) weight[j] = scalar_of(q, integer_at(weights, key * drawn + j));
    good = hmac(batch->seed, keys.at + key * KEY, context) &&
           EVP_CipherInit_ex(cipher, EVP_aes_256_ecb(), NULL, batch->seed, NULL, true) == 1;
    for (size_t i = 0; good && i < inputs; i++) {
      good = fill_stream(cipher, batch->stream, drawn * value_length, names.at + i * NAME);
      for (size_t j = 0; j < drawn; j++) {
        scalar *sum = &batch->shares[i][j < FIRST_MASK ? j : FIRST_MASK + (j - FIRST_MASK) / degree];
        const scalar value = scalar_decode(q, batch->stream + j * value_length, value_length);
        *sum = scalar_add(q, *sum, scalar_multiply(q, value, weight[j]));
      }
    }
  }
  EVP_CIPHER_CTX_free(cipher);
  if (good) return batch;
  locked_free(block, size);
  return NULL;
}

/* The arguments of `draw` → R_i for each input. */
int prss_commit(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  const struct order *q = &curve->order;
  struct batch *batch = draw(q, in);
  if (batch == NULL) return FAILED;
  const bytes nonces = {locked_allocate(batch->inputs * q->length), batch->inputs * q->length};
  int status = FAILED;
  if (nonces.at != NULL) {
    for (size_t i = 0; i < batch->inputs; i++) scalar_encode(q, nonces.at + i * q->length, batch->shares[i][NONCE]);
    status = curve->multiply_base(curve, out, (bytes[MAX_ARGUMENTS]){nonces});
  }
  locked_free(nonces.at, nonces.length);
  locked_free(batch->block, batch->size);
  return status;
}

/*
 * The arguments of `draw`, then x_i, the scale, the messages and their points R → r ‖ w_i ‖ v_i for each input. FAULTY if an R
 * is not on the curve.
 */
int prss_answer(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  const struct order *q = &curve->order;
  const bytes secret = in[4], messages = in[6], points = in[7];
  const size_t length = q->length, total = in[3].length / NAME * length;
  if (secret.length != length || in[5].length != 4) return FAILED;
  if (messages.length != total || points.length != 2 * total || out.length != 3 * total) return FAILED;
  struct batch *batch = draw(q, in);
  if (batch == NULL) return FAILED;
  const scalar x = scalar_decode(q, secret.at, length), scale = scalar_of(q, integer_at(in[5], 0));
  for (size_t i = 0; i < batch->inputs; i++) {
    const scalar *own = batch->shares[i];
    const scalar r = scalar_decode(q, points.at + 2 * i * length, length), h = scalar_decode(q, messages.at + i * length, length);
    const scalar w = scalar_multiply(q, own[FACTOR], scalar_multiply(q, scale, own[NONCE]));
    /* The key share is multiplied by the secret factor first, so that it never meets an operand that an attacker chose. */
    const scalar v = scalar_add(q, scalar_multiply(q, own[FACTOR], h), scalar_multiply(q, r, scalar_multiply(q, own[FACTOR], x)));
    uint8_t *answer = out.at + 3 * i * length;
    scalar_encode(q, answer, r);
    scalar_encode(q, answer + length, scalar_add(q, w, own[FIRST_MASK]));
    scalar_encode(q, answer + 2 * length, scalar_add(q, v, own[SECOND_MASK]));
  }
  locked_free(batch->block, batch->size);
  return nist_are_points(curve, points) ? DONE : FAULTY;
}
