#include "mechanism.h"

#include <stdio.h>
#include <string.h>

#include "refusal.h"

/* RFC 8017 section 7.2: two bytes, eight of padding, a zero. */
enum { PKCS1_OVERHEAD = 11 };

struct known {
  CK_MECHANISM_TYPE type;
  const char *name;
  CK_FLAGS flags;
  enum hash_kind hash; /* that the module computes; HASH_NONE if the application passes a digest */
  enum { PLAIN, PSS, OAEP, EDDSA } parameters;
  CK_KEY_TYPE key_type; /* CKK_RSA also for digests */
};

/* CKF_HW means that the token performs the operation, not the library. pkcs11-tool --test requires it. */
#define SIGN (CKF_HW | CKF_SIGN | CKF_VERIFY)
#define CRYPT (CKF_HW | CKF_ENCRYPT | CKF_DECRYPT)
#define PRIME_CURVE (CKF_EC_F_P | CKF_EC_NAMEDCURVE | CKF_EC_UNCOMPRESS)
/* The last one is CKF_EC_CURVENAME, which older headers lack. */
#define EDWARDS (CKF_EC_F_P | CKF_EC_NAMEDCURVE | CKF_EC_COMPRESS | 0x04000000UL)

static const struct known table[] = {
  {NAMED(CKM_RSA_PKCS_KEY_PAIR_GEN), CKF_HW | CKF_GENERATE_KEY_PAIR, HASH_NONE, PLAIN, CKK_RSA},
  {NAMED(CKM_RSA_PKCS), SIGN | CRYPT, HASH_NONE, PLAIN, CKK_RSA},
  {NAMED(CKM_RSA_X_509), SIGN | CRYPT, HASH_NONE, PLAIN, CKK_RSA},
  {NAMED(CKM_RSA_PKCS_OAEP), CRYPT, HASH_NONE, OAEP, CKK_RSA},
  {NAMED(CKM_SHA1_RSA_PKCS), SIGN, HASH_SHA1, PLAIN, CKK_RSA},
  {NAMED(CKM_SHA224_RSA_PKCS), SIGN, HASH_SHA224, PLAIN, CKK_RSA},
  {NAMED(CKM_SHA256_RSA_PKCS), SIGN, HASH_SHA256, PLAIN, CKK_RSA},
  {NAMED(CKM_SHA384_RSA_PKCS), SIGN, HASH_SHA384, PLAIN, CKK_RSA},
  {NAMED(CKM_SHA512_RSA_PKCS), SIGN, HASH_SHA512, PLAIN, CKK_RSA},
  {NAMED(CKM_RSA_PKCS_PSS), SIGN, HASH_NONE, PSS, CKK_RSA},
  {NAMED(CKM_SHA1_RSA_PKCS_PSS), SIGN, HASH_SHA1, PSS, CKK_RSA},
  {NAMED(CKM_SHA224_RSA_PKCS_PSS), SIGN, HASH_SHA224, PSS, CKK_RSA},
  {NAMED(CKM_SHA256_RSA_PKCS_PSS), SIGN, HASH_SHA256, PSS, CKK_RSA},
  {NAMED(CKM_SHA384_RSA_PKCS_PSS), SIGN, HASH_SHA384, PSS, CKK_RSA},
  {NAMED(CKM_SHA512_RSA_PKCS_PSS), SIGN, HASH_SHA512, PSS, CKK_RSA},
  {NAMED(CKM_EC_KEY_PAIR_GEN), CKF_HW | CKF_GENERATE_KEY_PAIR | PRIME_CURVE, HASH_NONE, PLAIN, CKK_EC},
  {NAMED(CKM_ECDSA), SIGN | PRIME_CURVE, HASH_NONE, PLAIN, CKK_EC},
  {NAMED(CKM_ECDSA_SHA256), SIGN | PRIME_CURVE, HASH_SHA256, PLAIN, CKK_EC},
  {NAMED(CKM_ECDSA_SHA384), SIGN | PRIME_CURVE, HASH_SHA384, PLAIN, CKK_EC},
  {NAMED(CKM_ECDSA_SHA512), SIGN | PRIME_CURVE, HASH_SHA512, PLAIN, CKK_EC},
  {NAMED(CKM_EC_EDWARDS_KEY_PAIR_GEN), CKF_HW | CKF_GENERATE_KEY_PAIR | EDWARDS, HASH_NONE, PLAIN, CKK_EC_EDWARDS},
  {NAMED(CKM_EDDSA), SIGN | EDWARDS, HASH_NONE, EDDSA, CKK_EC_EDWARDS},
  {NAMED(CKM_SHA_1), CKF_DIGEST, HASH_SHA1, PLAIN, CKK_RSA},
  {NAMED(CKM_SHA224), CKF_DIGEST, HASH_SHA224, PLAIN, CKK_RSA},
  {NAMED(CKM_SHA256), CKF_DIGEST, HASH_SHA256, PLAIN, CKK_RSA},
  {NAMED(CKM_SHA384), CKF_DIGEST, HASH_SHA384, PLAIN, CKK_RSA},
  {NAMED(CKM_SHA512), CKF_DIGEST, HASH_SHA512, PLAIN, CKK_RSA},
};

/* Unsupported mechanisms that applications commonly request, for log lines. */
static const struct named foreign[] = {
  {NAMED(CKM_DSA_KEY_PAIR_GEN)}, {NAMED(CKM_DH_PKCS_KEY_PAIR_GEN)}, {NAMED(CKM_RSA_X9_31_KEY_PAIR_GEN)},
  {NAMED(CKM_ECDSA_SHA1)}, {NAMED(CKM_ECDSA_SHA224)}, {NAMED(CKM_DSA)}, {NAMED(CKM_MD5)}, {NAMED(CKM_MD5_RSA_PKCS)},
  {NAMED(CKM_SHA256_HMAC)}, {NAMED(CKM_AES_KEY_GEN)}, {NAMED(CKM_AES_CBC)}, {NAMED(CKM_AES_CBC_PAD)},
  {NAMED(CKM_AES_GCM)}, {NAMED(CKM_ECDH1_DERIVE)}, {NAMED(CKM_GENERIC_SECRET_KEY_GEN)},
};

static const struct {
  CK_MECHANISM_TYPE type;
  CK_ULONG mgf;
  enum hash_kind hash;
} hash_table[] = {
  {CKM_SHA_1, CKG_MGF1_SHA1, HASH_SHA1},       {CKM_SHA224, CKG_MGF1_SHA224, HASH_SHA224},
  {CKM_SHA256, CKG_MGF1_SHA256, HASH_SHA256},  {CKM_SHA384, CKG_MGF1_SHA384, HASH_SHA384},
  {CKM_SHA512, CKG_MGF1_SHA512, HASH_SHA512},
};

enum { KNOWN = COUNT(table) };
_Static_assert(COUNT(table) <= (size_t)MECHANISMS_MAX, "a list has room for all");

static const struct known *find(CK_MECHANISM_TYPE type)
{
  for (size_t i = 0; i < KNOWN; i++) {
    if (table[i].type == type) return &table[i];
  }
  return NULL;
}

struct mechanism_list mechanism_list(CK_FLAGS purposes)
{
  struct mechanism_list list = {.count = 0};
  for (size_t i = 0; i < KNOWN; i++) {
    if ((table[i].flags & purposes) != 0) list.types[list.count++] = table[i].type;
  }
  return list;
}

struct name mechanism_name(CK_MECHANISM_TYPE type)
{
  const struct known *known = find(type);
  if (known != NULL) return name_in(&(struct named){type, known->name}, 1, type, "");
  return name_in(foreign, COUNT(foreign), type, "mechanism ");
}

bool mechanism_info(CK_MECHANISM_TYPE type, CK_MECHANISM_INFO *info)
{
  const struct known *known = find(type);
  if (known == NULL) return false;
  *info = (CK_MECHANISM_INFO){.flags = known->flags};
  struct curve_range range = curve_range(known->key_type);
  if (known->key_type != CKK_RSA) info->ulMinKeySize = range.min, info->ulMaxKeySize = range.max;
  else if (known->flags != CKF_DIGEST) info->ulMinKeySize = BITS_MIN, info->ulMaxKeySize = BITS_MAX;
  return true;
}

/* HASH_NONE for an unsupported hash. */
static enum hash_kind hash_of(CK_MECHANISM_TYPE type)
{
  for (size_t i = 0; i < COUNT(hash_table); i++) {
    if (hash_table[i].type == type) return hash_table[i].hash;
  }
  return HASH_NONE;
}

static enum hash_kind hash_of_mask(CK_ULONG mgf)
{
  for (size_t i = 0; i < COUNT(hash_table); i++) {
    if (hash_table[i].mgf == mgf) return hash_table[i].hash;
  }
  return HASH_NONE;
}

/* Copies the parameter, because the caller's may be unaligned. */
static CK_RV read_parameter(const CK_MECHANISM *given, void *parameter, size_t size, const char *type)
{
  if (given->pParameter == NULL || given->ulParameterLen != size) {
    return REFUSE(CKR_MECHANISM_PARAM_INVALID, "the mechanism's parameter has %lu bytes, but must be a %s of %zu bytes",
                  given->pParameter == NULL ? 0 : given->ulParameterLen, type, size);
  }
  memcpy(parameter, given->pParameter, size);
  return CKR_OK;
}

static CK_RV parse_pss(struct mechanism *mechanism, const CK_MECHANISM *given)
{
  CK_RSA_PKCS_PSS_PARAMS parameters;
  TRY(read_parameter(given, &parameters, sizeof parameters, "CK_RSA_PKCS_PSS_PARAMS"));
  enum hash_kind hash = hash_of(parameters.hashAlg);
  /* The nodes use one hash per signature, so the mask generation and the mechanism must match it. */
  bool agrees = hash != HASH_NONE && hash_of_mask(parameters.mgf) == hash && (!mechanism->hashes || mechanism->hash == hash);
  if (!agrees) {
    return REFUSE(CKR_MECHANISM_PARAM_INVALID, "the PSS parameter has hashAlg 0x%lx and mgf 0x%lx, but both must name "
                  "the mechanism's hash, which is SHA-1 or a SHA-2 hash", parameters.hashAlg, parameters.mgf);
  }
  mechanism->hash = hash;
  mechanism->salt = parameters.sLen;
  return CKR_OK;
}

static CK_RV parse_oaep(struct mechanism *mechanism, const CK_MECHANISM *given)
{
  CK_RSA_PKCS_OAEP_PARAMS parameters;
  TRY(read_parameter(given, &parameters, sizeof parameters, "CK_RSA_PKCS_OAEP_PARAMS"));
  mechanism->hash = hash_of(parameters.hashAlg);
  mechanism->mask = hash_of_mask(parameters.mgf);
  if (mechanism->hash == HASH_NONE || mechanism->mask == HASH_NONE) {
    return REFUSE(CKR_MECHANISM_PARAM_INVALID,
                  "the OAEP parameter has hashAlg 0x%lx and mgf 0x%lx, but each must name SHA-1 or a SHA-2 hash",
                  parameters.hashAlg, parameters.mgf);
  }
  CK_ULONG size = parameters.ulSourceDataLen;
  /* Some callers leave the source at 0 when there is no label. */
  if (size == 0 && parameters.source <= CKZ_DATA_SPECIFIED) return CKR_OK;
  if (parameters.source != CKZ_DATA_SPECIFIED || parameters.pSourceData == NULL || size > OAEP_LABEL_MAX) {
    return REFUSE(CKR_MECHANISM_PARAM_INVALID,
                  "the OAEP label has source %lu and %lu bytes, but must be CKZ_DATA_SPECIFIED with at most %d bytes",
                  parameters.source, size, OAEP_LABEL_MAX);
  }
  memcpy(mechanism->label, parameters.pSourceData, size);
  mechanism->label_size = (uint16_t)size;
  return CKR_OK;
}

/* v3.0 section 2.3.13: plain Ed25519 has no parameter. One without prehash or context is equivalent. */
static CK_RV parse_eddsa(const CK_MECHANISM *given)
{
  struct { /* CK_EDDSA_PARAMS, which older headers lack */
    CK_BBOOL is_prehashed;
    CK_ULONG context_size;
    const void *context;
  } parameters;
  if (given->pParameter == NULL || given->ulParameterLen == 0) return CKR_OK;
  CK_RV result = read_parameter(given, &parameters, sizeof parameters, "CK_EDDSA_PARAMS");
  if (result != CKR_OK || (parameters.is_prehashed == CK_FALSE && parameters.context_size == 0)) return result;
  return REFUSE(CKR_MECHANISM_PARAM_INVALID,
                "the application requested Ed25519%s, but this token supports only plain Ed25519 (RFC 8032)",
                parameters.is_prehashed != CK_FALSE ? "ph (prehashed)" : "ctx (with a context)");
}

bool mechanism_serves(CK_MECHANISM_TYPE type, CK_FLAGS purpose)
{
  const struct known *known = find(type);
  return known != NULL && (known->flags & purpose) != 0;
}

CK_RV mechanism_refused(CK_MECHANISM_TYPE type, CK_FLAGS purpose, const struct mechanism_list *allowed)
{
  char all[500] = "no mechanism for this operation";
  struct mechanism_list offered = mechanism_list(purpose);
  const struct mechanism_list *list = allowed != NULL ? allowed : &offered;
  for (size_t i = 0, size = 0; i < list->count && size < sizeof all; i++) {
    size += (size_t)snprintf(all + size, sizeof all - size, "%s%s", i == 0 ? "" : ", ",
                             mechanism_name(list->types[i]).text);
  }
  struct name name = mechanism_name(type);
  if (allowed != NULL) {
    return REFUSE(CKR_MECHANISM_INVALID, "the application requested %s, but the key's policy allows %s", name.text, all);
  }
  if (purpose != CKF_GENERATE_KEY_PAIR) {
    return REFUSE(CKR_MECHANISM_INVALID, "the application requested %s, but this token supports %s", name.text, all);
  }
  return REFUSE(CKR_MECHANISM_INVALID, "the application requested a key pair with %s, but this token supports %s: "
                "configure the application for one of these, such as the algorithm in Knot's policy", name.text, all);
}

CK_RV mechanism_parse(struct mechanism *mechanism, const CK_MECHANISM *given, CK_FLAGS purpose)
{
  const struct known *known = find(given->mechanism);
  if (known == NULL || (known->flags & purpose) == 0) return mechanism_refused(given->mechanism, purpose, NULL);
  *mechanism = (struct mechanism){.type = known->type, .hash = known->hash, .hashes = known->hash != HASH_NONE,
                                   .key_type = known->key_type};
  if (known->parameters == PSS) return parse_pss(mechanism, given);
  if (known->parameters == OAEP) return parse_oaep(mechanism, given);
  if (known->parameters == EDDSA) return parse_eddsa(given);
  /* Other mechanisms have no parameter. Ignore the fields, because PowerDNS leaves them uninitialized. */
  return CKR_OK;
}

size_t mechanism_overhead(const struct mechanism *mechanism)
{
  if (mechanism->key_type != CKK_RSA) return 0;
  size_t digest = hash_size(mechanism->hash);
  const struct known *known = find(mechanism->type);
  /* Signature encodings: RFC 8017 sections 9.1.1 and 9.2. */
  if (known != NULL && known->parameters == PSS) return digest + mechanism->salt + 2;
  switch (mechanism->type) {
  case CKM_RSA_X_509:
    return 0;
  case CKM_RSA_PKCS:
    return PKCS1_OVERHEAD;
  case CKM_RSA_PKCS_OAEP:
    return 2 * digest + 2;
  default:
    return PKCS1_OVERHEAD + digest + (mechanism->hash == HASH_SHA1 ? 15 : 19);
  }
}

CK_MECHANISM_TYPE mechanism_with_hash(const struct mechanism *mechanism)
{
  if (mechanism->type != CKM_RSA_PKCS_PSS) return mechanism->type;
  for (size_t i = 0; i < KNOWN; i++) {
    if (table[i].parameters == PSS && table[i].hash != HASH_NONE && table[i].hash == mechanism->hash) return table[i].type;
  }
  return mechanism->type;
}
