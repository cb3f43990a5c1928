/* The token's elliptic curves: their PKCS#11 names and point encodings. */
#pragma once

#include "pkcs11.h"
#include "wire.h"

/* The daemon's protocol fixes these values. */
enum curve { CURVE_NONE = 0, CURVE_P256 = 1, CURVE_ED25519 = 2, CURVE_P384 = 3 };

/* The curve of a CKA_EC_PARAMS; CURVE_NONE if it is unsupported or malformed. */
enum curve curve_named(const uint8_t *params, size_t size);
/* The point in a CKA_EC_POINT, either bare or in the standard's OCTET STRING. `data` is NULL if it is invalid. */
struct bytes curve_point(enum curve curve, const uint8_t *value, size_t size);
size_t curve_signature_size(enum curve curve);
/* Whether keys of this type can be on the curve, and the daemon supports it. RSA keys have CURVE_NONE. */
bool curve_suits(enum curve curve, CK_KEY_TYPE type);
/* The bits of the smallest and the largest curve that suit an elliptic key type. Both are 0 if none does. */
struct curve_range {
  CK_ULONG min, max;
};
struct curve_range curve_range(CK_KEY_TYPE type);
/* The refusal of a CKA_EC_PARAMS that does not suit its key type. */
CK_RV curve_refused(void);
