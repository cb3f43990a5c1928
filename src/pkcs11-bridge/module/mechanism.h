/* The mechanisms of this token, and what their parameters mean. */
#pragma once

#include <stdbool.h>

#include "curve.h"
#include "hash.h"
#include "names.h"
#include "pkcs11.h"

enum { OAEP_LABEL_MAX = 256, MECHANISMS_MAX = 32 };
/* Of an RSA modulus. */
enum { BITS_MIN = 1024, BITS_MAX = 4096 };

/* A mechanism with its parameters, checked. */
struct mechanism {
  CK_MECHANISM_TYPE type;
  enum hash_kind hash;   /* of the digest that is signed; HASH_NONE where there is none */
  bool hashes;           /* whether the module computes that digest from the document */
  CK_KEY_TYPE key_type;  /* of the keys that it is for */
  CK_ULONG salt;         /* PSS only, bytes */
  enum hash_kind mask;   /* OAEP only: the mask's hash; `hash` is the label's */
  uint16_t label_size;
  uint8_t label[OAEP_LABEL_MAX];
};

/* False for a mechanism that this token does not have. */
bool mechanism_info(CK_MECHANISM_TYPE type, CK_MECHANISM_INFO *info);

struct mechanism_list {
  CK_MECHANISM_TYPE types[MECHANISMS_MAX];
  size_t count;
};
/* The mechanisms that support any of the purposes; see mechanism_parse(). */
struct mechanism_list mechanism_list(CK_FLAGS purposes);
/* The standard name, even of an unsupported mechanism. Uncommon ones are written as numbers. */
struct name mechanism_name(CK_MECHANISM_TYPE type);

/*
 * Checks mechanism and parameter for a purpose: CKF_SIGN, CKF_VERIFY, CKF_ENCRYPT, CKF_DECRYPT,
 * CKF_DIGEST or CKF_GENERATE_KEY_PAIR. CKR_MECHANISM_INVALID or CKR_MECHANISM_PARAM_INVALID.
 */
CK_RV mechanism_parse(struct mechanism *mechanism, const CK_MECHANISM *given, CK_FLAGS purpose);
bool mechanism_serves(CK_MECHANISM_TYPE type, CK_FLAGS purpose);
/* The refusal, with the mechanisms that work. `allowed`: those of the key's policy if that is the reason, otherwise NULL. */
CK_RV mechanism_refused(CK_MECHANISM_TYPE type, CK_FLAGS purpose, const struct mechanism_list *allowed);
/* The number of bytes in an RSA block that the encoding uses, which is also the minimum modulus length. */
size_t mechanism_overhead(const struct mechanism *mechanism);
/* The equivalent mechanism that names its hash, as a key's policy lists it. */
CK_MECHANISM_TYPE mechanism_with_hash(const struct mechanism *mechanism);
