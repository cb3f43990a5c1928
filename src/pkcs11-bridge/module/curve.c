#include "curve.h"

#include <string.h>

#include "refusal.h"

enum { DER_OCTET_STRING = 0x04, DER_PRINTABLE_STRING = 0x13, X962_UNCOMPRESSED = 0x04 };

/* The curves of one key type are in ascending order. PKCS#11 v3.0 gives Ed25519 keys the size 255. */
static const struct {
  CK_KEY_TYPE type;
  CK_ULONG bits;
  size_t point_size, signature_size;
} curves[] = {
  [CURVE_NONE] = {CKK_RSA, 0, 0, 0},
  [CURVE_P256] = {CKK_EC, 256, 65, 64},
  [CURVE_ED25519] = {CKK_EC_EDWARDS, 255, 32, 64},
  [CURVE_P384] = {CKK_EC, 384, 97, 96},
};

/* PKCS#11 v3.0 section 2.3.10 lets a curve be named by its OID or, with Edwards curves, by a text. */
static const struct {
  enum curve curve;
  size_t size;
  uint8_t oid[11];
} oids[] = {
  {CURVE_P256, 10, {0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07}},
  {CURVE_P384, 7, {0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x22}},
  {CURVE_ED25519, 5, {0x06, 0x03, 0x2b, 0x65, 0x70}},
  /* The OID that predates RFC 8410, which GnuPG still uses. */
  {CURVE_ED25519, 11, {0x06, 0x09, 0x2b, 0x06, 0x01, 0x04, 0x01, 0xda, 0x47, 0x0f, 0x01}},
};

static const struct {
  enum curve curve;
  const char *text;
} names[] = {
  {CURVE_P256, "secp256r1"}, {CURVE_P256, "prime256v1"}, {CURVE_P256, "P-256"}, {CURVE_ED25519, "edwards25519"},
  {CURVE_P384, "secp384r1"}, {CURVE_P384, "P-384"},
};

enum curve curve_named(const uint8_t *params, size_t size)
{
  for (size_t i = 0; i < COUNT(oids); i++) {
    if (size == oids[i].size && memcmp(params, oids[i].oid, size) == 0) return oids[i].curve;
  }
  if (size < 2 || params[0] != DER_PRINTABLE_STRING || params[1] != size - 2) return CURVE_NONE;
  for (size_t i = 0; i < COUNT(names); i++) {
    if (strlen(names[i].text) == size - 2 && memcmp(params + 2, names[i].text, size - 2) == 0) return names[i].curve;
  }
  return CURVE_NONE;
}

static bool is_point(enum curve curve, const uint8_t *value, size_t size)
{
  if (curve == CURVE_NONE || size != curves[curve].point_size) return false;
  return curves[curve].type != CKK_EC || value[0] == X962_UNCOMPRESSED;
}

struct bytes curve_point(enum curve curve, const uint8_t *value, size_t size)
{
  bool is_wrapped = size > 2 && value[0] == DER_OCTET_STRING && value[1] == size - 2;
  if (is_wrapped && is_point(curve, value + 2, size - 2)) return (struct bytes){value + 2, size - 2};
  if (is_point(curve, value, size)) return (struct bytes){value, size};
  return (struct bytes){NULL, 0};
}

size_t curve_signature_size(enum curve curve) { return curves[curve].signature_size; }

bool curve_suits(enum curve curve, CK_KEY_TYPE type) { return curves[curve].type == type; }

struct curve_range curve_range(CK_KEY_TYPE type)
{
  struct curve_range range = {0, 0};
  for (size_t i = 0; i < COUNT(curves); i++) {
    if (!curve_suits((enum curve)i, type)) continue;
    if (range.min == 0) range.min = curves[i].bits;
    range.max = curves[i].bits;
  }
  return range;
}

CK_RV curve_refused(void)
{
  return REFUSE(CKR_CURVE_NOT_SUPPORTED, "CKA_EC_PARAMS names an unsupported curve: this token supports P-256, P-384 "
                "and Ed25519 (DNSSEC algorithms 13 to 15)");
}
