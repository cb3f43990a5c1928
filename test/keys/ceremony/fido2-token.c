/* A FIDO2 token with one Ed25519 key, in software, for SSH_SK_PROVIDER. The interface is sk-api.h of OpenSSH 9.1 and later. */
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

struct bytes {
  uint8_t *data;
  size_t length;
};
struct enrolment {
  uint8_t flags;
  struct bytes public_key, handle, signature, certificate, authenticator_data;
};
struct assertion {
  uint8_t flags;
  uint32_t counter;
  struct bytes r, s;
};

static EVP_PKEY *key(void) {
  static const uint8_t seed[32] = {1};
  return EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, seed, sizeof seed);
}

static struct bytes zeros(size_t length) { return (struct bytes){calloc(1, length), length}; }

uint32_t sk_api_version(void) { return 0x000a0000; }

int sk_load_resident_keys(void) { return -2; }

#pragma GCC diagnostic ignored "-Wunused-parameter"

int sk_enroll(uint32_t algorithm, const uint8_t *challenge, size_t length, const char *application, uint8_t flags,
              const char *pin, void *options, struct enrolment **result) {
  struct enrolment *one = *result = malloc(sizeof *one);
  *one = (struct enrolment){.flags = flags, .public_key = zeros(32), .handle = zeros(1), .signature = zeros(1)};
  return EVP_PKEY_get_raw_public_key(key(), one->public_key.data, &one->public_key.length) - 1;
}

/* Reports a touch whenever the key asks for one. */
int sk_sign(uint32_t algorithm, const uint8_t *data, size_t length, const char *application, const uint8_t *handle,
            size_t handle_length, uint8_t flags, const char *pin, void *options, struct assertion **result) {
  uint8_t message[32 + 5 + 32] = {[32] = flags};
  SHA256((const uint8_t *)application, strlen(application), message);
  SHA256(data, length, message + 37);
  struct assertion *one = *result = malloc(sizeof *one);
  *one = (struct assertion){.flags = flags, .r = zeros(64)};
  EVP_MD_CTX *context = EVP_MD_CTX_new();
  EVP_DigestSignInit(context, NULL, NULL, NULL, key());
  return EVP_DigestSign(context, one->r.data, &one->r.length, message, sizeof message) - 1;
}
