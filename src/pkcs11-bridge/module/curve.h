/* The token's elliptic curves: their PKCS#11 names and point encodings. */
#ifndef THSM_CURVE_H
#define THSM_CURVE_H

#include "pkcs11.h"
#include "wire.h"

/* The daemon's protocol fixes these values. */
enum curve { CURVE_NONE = 0, CURVE_P256 = 1, CURVE_ED25519 = 2 };

/* Sizes in bytes of the longest point, and of a signature on either curve. */
enum { POINT_MAX = 65, CURVE_SIGNATURE = 64 };

/* The curve of a CKA_EC_PARAMS; CURVE_NONE if it is unsupported or malformed. */
enum curve curve_named(const uint8_t *params, size_t size);
/* The point in a CKA_EC_POINT, either bare or in the standard's OCTET STRING. `data` is NULL if it is invalid. */
struct bytes curve_point(enum curve curve, const uint8_t *value, size_t size);
CK_KEY_TYPE curve_key_type(enum curve curve);
/* The refusal of a CKA_EC_PARAMS that is not the curve of its key type. */
CK_RV curve_refused(void);

#endif
