/* AES-256-GCM, SHAKE256, HMAC-SHA256 and X25519 into the caller's buffer, so that no other copy of the output exists. */
#include <limits.h>

#include "operations.h"

enum { KEY = 32, NONCE = 12, TAG = 16 };

/* The arguments are the key, the nonce, the associated data and the input. */
static int transform(bool encrypts, bytes out, const bytes in[MAX_ARGUMENTS])
{
  const bytes key = in[0], nonce = in[1], associated = in[2], input = in[3];
  const bytes plain = encrypts ? input : out, sealed = encrypts ? out : input;
  if (key.length != KEY || nonce.length != NONCE || sealed.length != plain.length + TAG) return FAILED;
  if (plain.length > INT_MAX || associated.length > INT_MAX) return FAILED;
  uint8_t *tag = sealed.at + plain.length;
  int written = 0;
  EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
  const bool good = cipher != NULL && EVP_CipherInit_ex(cipher, EVP_aes_256_gcm(), NULL, key.at, nonce.at, encrypts) == 1 &&
                    (encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_SET_TAG, TAG, tag) == 1) &&
                    EVP_CipherUpdate(cipher, NULL, &written, associated.at, (int)associated.length) == 1 &&
                    EVP_CipherUpdate(cipher, out.at, &written, input.at, (int)plain.length) == 1 &&
                    written == (int)plain.length && EVP_CipherFinal_ex(cipher, out.at + plain.length, &written) == 1 &&
                    (!encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, TAG, tag) == 1);
  EVP_CIPHER_CTX_free(cipher);
  return good ? DONE : REJECTED;
}

int gcm_encrypt(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  (void)curve;
  return transform(true, out, in);
}

int gcm_decrypt(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  (void)curve;
  return transform(false, out, in);
}

/* Hashes the concatenation of the arguments. */
int shake(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  (void)curve;
  EVP_MD_CTX *hash = EVP_MD_CTX_new();
  bool good = hash != NULL && EVP_DigestInit_ex(hash, EVP_shake256(), NULL) == 1;
  for (size_t i = 0; good && i < MAX_ARGUMENTS; i++) good = EVP_DigestUpdate(hash, in[i].at, in[i].length) == 1;
  good = good && EVP_DigestFinalXOF(hash, out.at, out.length) == 1;
  EVP_MD_CTX_free(hash);
  return good ? DONE : FAILED;
}

/* A key and a message → HMAC-SHA256. */
int hmac_sha256(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  (void)curve;
  if (out.length != KEY || in[0].length > INT_MAX) return FAILED;
  return HMAC(EVP_sha256(), in[0].at, (int)in[0].length, in[1].at, in[1].length, out.at, NULL) != NULL ? DONE : FAILED;
}

/* A private key and a peer's public key → their shared secret. OpenSSL refuses a result of 0, and erases its copy of the key. */
int x25519(const struct curve *curve, bytes out, const bytes in[MAX_ARGUMENTS])
{
  (void)curve;
  if (out.length != KEY) return FAILED;
  size_t length = KEY;
  EVP_PKEY *own = EVP_PKEY_new_raw_private_key(NID_X25519, NULL, in[0].at, in[0].length);
  EVP_PKEY *peer = EVP_PKEY_new_raw_public_key(NID_X25519, NULL, in[1].at, in[1].length);
  EVP_PKEY_CTX *exchange = own == NULL || peer == NULL ? NULL : EVP_PKEY_CTX_new(own, NULL);
  const bool good = exchange != NULL && EVP_PKEY_derive_init(exchange) == 1 && EVP_PKEY_derive_set_peer(exchange, peer) == 1 &&
                    EVP_PKEY_derive(exchange, out.at, &length) == 1 && length == KEY;
  EVP_PKEY_CTX_free(exchange);
  EVP_PKEY_free(peer);
  EVP_PKEY_free(own);
  return good ? DONE : REJECTED;
}
