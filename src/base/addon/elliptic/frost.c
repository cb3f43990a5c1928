/* Both rounds of FROST(Ed25519, SHA-512), by the sections of RFC 9591, and batch verification. test/scheme/native/frost-reference.ts is the reference. */
#include <stdlib.h>

#include "edwards.h"
#include "locked.h"
#include "operations.h"

enum { ELEMENT = 32, PAIR = 2 * ELEMENT, DIGEST = 64, VERIFIER_FACTOR = 16 };

#define CONTEXT "FROST-ED25519-SHA512-v1"

/* The state of one operation, in locked memory. */
struct workspace {
  const struct order *q;
  EVP_MD_CTX *hash;
  /* False once a hash has failed. `finish` then rejects the results. */
  bool good;
  struct term *terms;
  uint8_t digest[DIGEST], factor[ELEMENT];
  scalar nonce;
};

static int finish(struct workspace *w, int status)
{
  if (!w->good) status = FAILED;
  EVP_MD_CTX_free(w->hash);
  free(w->terms);
  locked_free(w, sizeof *w);
  return status;
}

static struct workspace *begin(const struct curve *curve, size_t terms)
{
  struct workspace *w = locked_allocate(sizeof *w);
  if (w == NULL) return NULL;
  *w = (struct workspace){.q = &curve->order, .hash = EVP_MD_CTX_new(), .terms = calloc(terms, sizeof(struct term))};
  w->good = w->hash != NULL && (terms == 0 || w->terms != NULL);
  if (w->good) return w;
  finish(w, FAILED);
  return NULL;
}

static void hash_add(struct workspace *w, const void *data, size_t length)
{
  w->good = w->good && EVP_DigestUpdate(w->hash, data, length) == 1;
}

static void hash_begin(struct workspace *w, const char *prefix)
{
  w->good = w->good && EVP_DigestInit_ex(w->hash, EVP_sha512(), NULL) == 1;
  hash_add(w, prefix, strlen(prefix));
}

static void hash_end(struct workspace *w, uint8_t digest[DIGEST])
{
  w->good = w->good && EVP_DigestFinal_ex(w->hash, digest, NULL) == 1;
}

static scalar hash_to_scalar(struct workspace *w)
{
  hash_end(w, w->digest);
  return scalar_decode(w->q, w->digest, DIGEST);
}

/* Valid until the next call. */
static const uint8_t *encoded(struct workspace *w, scalar a)
{
  scalar_encode(w->q, w->factor, a);
  return w->factor;
}

/* Section 4.1 */
static scalar nonce_of(struct workspace *w, const uint8_t *seed, bytes secret)
{
  hash_begin(w, CONTEXT "nonce");
  hash_add(w, seed, ELEMENT);
  hash_add(w, secret.at, ELEMENT);
  return hash_to_scalar(w);
}

/* Section 4.6 */
static scalar challenge_of(struct workspace *w, const uint8_t *commitment, const uint8_t *public_key, bytes message)
{
  hash_begin(w, "");
  hash_add(w, commitment, ELEMENT);
  hash_add(w, public_key, ELEMENT);
  hash_add(w, message.at, message.length);
  return hash_to_scalar(w);
}

/* Removes the first message from a list in which each follows its length. */
static bool take_message(bytes *list, bytes *message)
{
  if (list->length < 4) return false;
  *message = (bytes){list->at + 4, (uint32_t)integer_at(*list, 0)};
  if (message->length > list->length - 4) return false;
  *list = (bytes){message->at + message->length, list->length - 4 - message->length};
  return true;
}

/* Section 5.1: x_i, and two seeds for each input → D_i ‖ E_i for each input. */
int frost_commit(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  const bytes secret = in[0], seeds = in[1];
  if (secret.length != ELEMENT || seeds.length != out.length || out.length % PAIR != 0) return FAILED;
  struct workspace *w = begin(curve, 0);
  if (w == NULL) return FAILED;
  for (size_t at = 0; at < out.length; at += ELEMENT)
    edwards_encode(out.at + at, edwards_multiply_base(encoded(w, nonce_of(w, seeds.at + at, secret))));
  return finish(w, DONE);
}

/* What all inputs of a request have in common. */
struct request {
  bytes secret, signers;
  uint8_t party;
  const uint8_t *public_key;
  /* λ_i·x_i */
  scalar weighted_secret;
};

/* Section 4.4: the part of the binding factors' input that is the same for all parties. */
static void binding_prefix(struct workspace *w, uint8_t *prefix, const struct request *request, bytes message, const uint8_t *commitments)
{
  memcpy(prefix, request->public_key, ELEMENT);
  hash_begin(w, CONTEXT "msg");
  hash_add(w, message.at, message.length);
  hash_end(w, prefix + ELEMENT);
  hash_begin(w, CONTEXT "com");
  for (size_t j = 0; j < request->signers.length; j++) {
    hash_add(w, (uint8_t[ELEMENT]){request->signers.at[j]}, ELEMENT);
    hash_add(w, commitments + j * PAIR, PAIR);
  }
  hash_end(w, prefix + ELEMENT + DIGEST);
}

static scalar binding_factor(struct workspace *w, const uint8_t *prefix, uint8_t party)
{
  hash_begin(w, CONTEXT "rho");
  hash_add(w, prefix, ELEMENT + 2 * DIGEST);
  hash_add(w, (uint8_t[ELEMENT]){party}, ELEMENT);
  return hash_to_scalar(w);
}

/* Section 5.2, for one input. */
static int respond(struct workspace *w, uint8_t *out, const struct request *request, bytes message, const uint8_t *seeds,
                   const uint8_t *commitments)
{
  const struct order *q = w->q;
  uint8_t prefix[ELEMENT + 2 * DIGEST];
  binding_prefix(w, prefix, request, message, commitments);
  w->nonce = nonce_of(w, seeds + ELEMENT, request->secret);
  w->nonce = scalar_multiply(q, w->nonce, binding_factor(w, prefix, request->party));
  w->nonce = scalar_add(q, w->nonce, nonce_of(w, seeds, request->secret));
  point total = edwards_multiply_base(encoded(w, w->nonce));
  size_t terms = 0;
  for (size_t j = 0; j < request->signers.length; j++) {
    const uint8_t party = request->signers.at[j], *pair = commitments + j * PAIR;
    if (party == request->party) continue;
    point hiding, binding;
    if (!edwards_decode(&hiding, pair) || !edwards_decode(&binding, pair + ELEMENT)) return party;
    total = edwards_add(total, hiding);
    edwards_term(&w->terms[terms++], encoded(w, binding_factor(w, prefix, party)), binding);
  }
  edwards_encode(out, edwards_add(total, edwards_sum(w->terms, terms)));
  DECLASSIFY(out, ELEMENT);
  if (memcmp(out, (uint8_t[ELEMENT]){1}, ELEMENT) == 0) return REJECTED;
  const scalar challenge = challenge_of(w, out, request->public_key, message);
  scalar_encode(q, out + ELEMENT, scalar_add(q, w->nonce, scalar_multiply(q, challenge, request->weighted_secret)));
  return DONE;
}

/* Whether x_i·B = Y_i, and the weighted secret is still λ_i·x_i. */
static bool is_intact(struct workspace *w, const struct request *request, bytes weight, bytes verification_key)
{
  const struct order *q = w->q;
  const scalar x = scalar_decode(q, request->secret.at, ELEMENT);
  const scalar again = scalar_multiply(q, x, scalar_decode(q, weight.at, ELEMENT));
  uint8_t found[ELEMENT];
  edwards_encode(found, edwards_multiply_base(encoded(w, x)));
  uint64_t difference = 0;
  for (size_t i = 0; i < ELEMENT; i++) difference |= (uint8_t)(found[i] ^ verification_key.at[i]);
  for (size_t i = 0; i < MAX_LIMBS; i++) difference |= again.limb[i] ^ request->weighted_secret.limb[i];
  DECLASSIFY(&difference, sizeof difference);
  return difference == 0;
}

/*
 * The arguments of `frost_commit`, then the messages, all signers' commitments by input, the signers (a byte each), i, λ_i, the
 * public key and Y_i → R ‖ z_i for each input. REJECTED if an R is the neutral element. FAULTY if x_i does not match Y_i.
 */
int frost_respond(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  const bytes secret = in[0], seeds = in[1], commitments = in[3], signers = in[4], party = in[5], weight = in[6];
  const bytes public_key = in[7], verification_key = in[8];
  bytes messages = in[2], message;
  if (secret.length != ELEMENT || seeds.length != out.length || out.length % PAIR != 0 || signers.length > MAX_PARTIES ||
      memchr(signers.at, 0, signers.length) != NULL || commitments.length != signers.length * out.length || party.length != 1 ||
      weight.length != ELEMENT || public_key.length != ELEMENT || verification_key.length != ELEMENT)
    return FAILED;
  struct workspace *w = begin(curve, signers.length);
  if (w == NULL) return FAILED;
  const struct request request = {
      secret, signers, party.at[0], public_key.at,
      scalar_multiply(w->q, scalar_decode(w->q, secret.at, ELEMENT), scalar_decode(w->q, weight.at, ELEMENT))};
  int status = DONE;
  for (size_t at = 0; status == DONE && at < out.length; at += PAIR) {
    if (!take_message(&messages, &message)) status = FAILED;
    else status = respond(w, out.at + at, &request, message, seeds.at + at, commitments.at + signers.length * at);
  }
  /* This comes last, to cover the values that were used. The barrier makes the compiler read them again. */
  __asm__ volatile("" : : "r"(&request) : "memory");
  if (status == DONE && !is_intact(w, &request, weight, verification_key)) status = FAULTY;
  return finish(w, status);
}

/*
 * The public key A, the messages, their signatures R ‖ s, and a random 128-bit factor a for each. DONE if
 * Σ a·R + (Σ a·c)·A = (Σ a·s)·B, else REJECTED. All points must have order L, so the batch accepts no signature that the
 * cofactorless equation rejects, except with probability 2^-128.
 */
int frost_verify(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  (void)out;
  const struct order *q = &curve->order;
  const bytes public_key = in[0], signatures = in[2], factors = in[3];
  bytes messages = in[1], message;
  const size_t count = signatures.length / PAIR;
  if (public_key.length != ELEMENT || signatures.length % PAIR != 0 || factors.length != count * VERIFIER_FACTOR) return FAILED;
  struct workspace *w = begin(curve, count + 1);
  if (w == NULL) return FAILED;
  scalar challenges = {{0}}, responses = {{0}};
  point decoded;
  for (size_t i = 0; i < count; i++) {
    const uint8_t *commitment = signatures.at + i * PAIR, *response = commitment + ELEMENT;
    if (!take_message(&messages, &message)) return finish(w, FAILED);
    if (!scalar_is_reduced(q, response) || !edwards_decode(&decoded, commitment)) return finish(w, REJECTED);
    const scalar factor = scalar_decode(q, factors.at + i * VERIFIER_FACTOR, VERIFIER_FACTOR);
    edwards_term(&w->terms[i], encoded(w, factor), decoded);
    challenges = scalar_add(q, challenges, scalar_multiply(q, factor, challenge_of(w, commitment, public_key.at, message)));
    responses = scalar_add(q, responses, scalar_multiply(q, factor, scalar_decode(q, response, ELEMENT)));
  }
  if (!edwards_decode(&decoded, public_key.at)) return finish(w, REJECTED);
  edwards_term(&w->terms[count], encoded(w, challenges), decoded);
  uint8_t left[ELEMENT], right[ELEMENT];
  edwards_encode(left, edwards_sum(w->terms, count + 1));
  edwards_encode(right, edwards_multiply_base(encoded(w, responses)));
  return finish(w, memcmp(left, right, ELEMENT) == 0 ? DONE : REJECTED);
}
