#include "key-template.h"

#include <string.h>

#include "mechanism.h"
#include "names.h"
#include "refusal.h"

static CK_RV require_flag(const CK_ATTRIBUTE *attribute, bool wanted, const char *why)
{
  bool value;
  TRY(attribute_bool(attribute, &value));
  if (value == wanted) return CKR_OK;
  return REFUSE(CKR_ATTRIBUTE_VALUE_INVALID, "the key's template has %s = %s, but %s: remove the attribute",
                attribute_name(attribute->type).text, value ? "TRUE" : "FALSE", why);
}

static CK_RV require_number(const CK_ATTRIBUTE *attribute, CK_ULONG wanted)
{
  CK_ULONG value;
  TRY(attribute_number(attribute, &value));
  if (value == wanted) return CKR_OK;
  return REFUSE(CKR_ATTRIBUTE_VALUE_INVALID, "the key's template has %s = 0x%lx, but this key needs 0x%lx",
                attribute_name(attribute->type).text, value, wanted);
}

/* The scheme needs a prime exponent that is greater than the number of nodes. */
static CK_RV require_f4(const CK_ATTRIBUTE *attribute)
{
  static const uint8_t f4[] = {1, 0, 1};
  const uint8_t *value = attribute->pValue;
  CK_ULONG size = attribute->ulValueLen;
  while (size > 0 && *value == 0) value++, size--;
  if (size == sizeof f4 && memcmp(value, f4, size) == 0) return CKR_OK;
  return REFUSE(CKR_ATTRIBUTE_VALUE_INVALID,
                "CKA_PUBLIC_EXPONENT is not 65537, the only exponent that this token generates");
}

static CK_RV take_value(const CK_ATTRIBUTE **place, const CK_ATTRIBUTE *attribute, CK_ULONG max)
{
  if (attribute->ulValueLen > 0) *place = attribute;
  return attribute_within(attribute, max);
}

static CK_RV not_kept(struct key_template *key, const CK_ATTRIBUTE *attribute)
{
  if (key->not_kept_count < NOT_KEPT_MAX) key->not_kept[key->not_kept_count++] = attribute->type;
  return CKR_OK;
}

static CK_RV tolerate_flag(struct key_template *key, const CK_ATTRIBUTE *attribute, bool actual)
{
  bool value;
  TRY(attribute_bool(attribute, &value));
  return value == actual ? CKR_OK : not_kept(key, attribute);
}

static CK_RV take_size_or_curve(struct key_template *key, const CK_ATTRIBUTE *attribute)
{
  bool is_rsa = key->type == CKK_RSA;
  if (is_rsa != (attribute->type != CKA_EC_PARAMS)) {
    return attribute_unknown(attribute, is_rsa ? "an RSA key" : "an elliptic-curve key");
  }
  if (attribute->type == CKA_PUBLIC_EXPONENT) return key->is_imported ? CKR_OK : require_f4(attribute);
  if (is_rsa) return attribute_number(attribute, &key->bits);
  key->has_params = true;
  key->curve = curve_named(attribute->pValue, attribute->ulValueLen);
  return CKR_OK;
}

static CK_RV set_by_token(const CK_ATTRIBUTE *attribute)
{
  return REFUSE(CKR_ATTRIBUTE_READ_ONLY, "the key's template has %s, which only the token sets: remove the attribute",
                attribute_name(attribute->type).text);
}

static CK_RV take_common(struct key_template *key, struct key_names *names, const CK_ATTRIBUTE *attribute)
{
  bool value;
  switch (attribute->type) {
  case CKA_KEY_TYPE:
    return require_number(attribute, key->type);
  case CKA_LABEL:
    return take_value(&names->label, attribute, KEY_NAME_MAX);
  case CKA_ID:
    return take_value(&names->id, attribute, KEY_NAME_MAX);
  case CKA_PUBLIC_EXPONENT:
  case CKA_MODULUS_BITS:
  case CKA_EC_PARAMS:
    return take_size_or_curve(key, attribute);
  /* Applications set these as a matter of course. The private key's template alone decides what the key does, and
     no key here wraps, derives, is wrapped or is duplicated. */
  case CKA_TOKEN:
  case CKA_SIGN:
  case CKA_DECRYPT:
  case CKA_VERIFY:
  case CKA_ENCRYPT:
  case CKA_WRAP:
  case CKA_UNWRAP:
  case CKA_DERIVE:
  case CKA_SIGN_RECOVER:
  case CKA_VERIFY_RECOVER:
  case CKA_WRAP_WITH_TRUSTED:
  case CKA_COPYABLE:
  case CKA_DESTROYABLE:
    return attribute_bool(attribute, &value);
  case CKA_WRAP_TEMPLATE:
  case CKA_UNWRAP_TEMPLATE:
  case CKA_ALLOWED_MECHANISMS:
    return CKR_OK;
  /* Only a key's label and id can ever change. */
  case CKA_MODIFIABLE:
    return tolerate_flag(key, attribute, true);
  /* PKCS#11 attaches no meaning to these. */
  case CKA_SUBJECT:
  case CKA_START_DATE:
  case CKA_END_DATE:
    return attribute->ulValueLen == 0 ? CKR_OK : not_kept(key, attribute);
  case CKA_TRUSTED:
    return require_flag(attribute, false, "this token marks no key as trusted");
  case CKA_MODULUS:
  case CKA_EC_POINT:
    return key->is_imported ? CKR_OK : set_by_token(attribute);
  case CKA_LOCAL:
  case CKA_KEY_GEN_MECHANISM:
  case CKA_ALWAYS_SENSITIVE:
  case CKA_NEVER_EXTRACTABLE:
    return set_by_token(attribute);
  default:
    return attribute_unknown(attribute, "a new key");
  }
}

static CK_RV take_public(struct key_template *key, const CK_ATTRIBUTE *attribute)
{
  switch (attribute->type) {
  case CKA_CLASS:
    return require_number(attribute, CKO_PUBLIC_KEY);
  /* Every member of the cluster can read a public key. */
  case CKA_PRIVATE:
    return tolerate_flag(key, attribute, false);
  default:
    return take_common(key, &key->public_names, attribute);
  }
}

static CK_RV take_private(struct key_template *key, const CK_ATTRIBUTE *attribute)
{
  bool value = false;
  CK_RV result;
  switch (attribute->type) {
  case CKA_CLASS:
    return require_number(attribute, CKO_PRIVATE_KEY);
  case CKA_TOKEN:
  case CKA_SIGN:
  case CKA_DECRYPT:
  case CKA_DESTROYABLE:
    result = attribute_bool(attribute, &value);
    if (attribute->type == CKA_TOKEN) key->in_session = !value;
    if (attribute->type == CKA_SIGN) key->signs = value ? YES : NO;
    if (attribute->type == CKA_DECRYPT) key->decrypts = value ? YES : NO;
    if (attribute->type == CKA_DESTROYABLE) key->is_undestroyable = !value;
    return result;
  /* A private key needs a login whatever the template says. */
  case CKA_PRIVATE:
    return tolerate_flag(key, attribute, true);
  case CKA_SENSITIVE:
    return require_flag(attribute, true, "no machine has the whole private key, so nobody can read it");
  case CKA_EXTRACTABLE:
    return require_flag(attribute, false, "no machine has the whole private key, so nobody can export it");
  case CKA_ALWAYS_AUTHENTICATE:
    return require_flag(attribute, false, "this token cannot require the PIN for each operation");
  case CKA_ALLOWED_MECHANISMS:
    if (attribute->ulValueLen % sizeof(CK_MECHANISM_TYPE) != 0) return attribute_malformed(attribute, "a list of mechanisms");
    return take_value(&key->allowed, attribute, ALLOWED_MAX * sizeof(CK_MECHANISM_TYPE));
  case CKA_VALUE:
  case CKA_PRIVATE_EXPONENT:
  case CKA_PRIME_1:
  case CKA_PRIME_2:
  case CKA_EXPONENT_1:
  case CKA_EXPONENT_2:
  case CKA_COEFFICIENT:
    return key->is_imported ? CKR_OK : attribute_unknown(attribute, "a generated key");
  default:
    return take_common(key, &key->names, attribute);
  }
}

CK_RV key_template_add(struct key_template *key, CK_OBJECT_CLASS class, const CK_ATTRIBUTE *template, CK_ULONG count)
{
  TRY(template_check(template, count));
  for (CK_ULONG i = 0; i < count; i++) {
    TRY(class == CKO_PUBLIC_KEY ? take_public(key, &template[i]) : take_private(key, &template[i]));
  }
  return CKR_OK;
}

CK_RV key_template_check(const struct key_template *key)
{
  bool is_rsa = key->type == CKK_RSA, needs_size = is_rsa && !key->is_imported;
  if (!is_rsa && !key->has_params) return attribute_missing(CKA_EC_PARAMS);
  if (needs_size && key->bits == 0) return attribute_missing(CKA_MODULUS_BITS);
  if (key->signs == NO && !key_template_decrypts(key)) {
    return REFUSE(CKR_TEMPLATE_INCONSISTENT, "the key's template has CKA_SIGN = FALSE, so the key could do nothing: "
                  "keys on this token sign, or decrypt if they are RSA keys with CKA_DECRYPT = TRUE");
  }
  if (!needs_size || (key->bits >= BITS_MIN && key->bits <= BITS_MAX)) return CKR_OK;
  return REFUSE(CKR_KEY_SIZE_RANGE, "the application requested an RSA key of %lu bits, but this token generates %d to %d "
                "bits", key->bits, BITS_MIN, BITS_MAX);
}

bool key_template_decrypts(const struct key_template *key)
{
  return key->type == CKK_RSA && key->decrypts == YES && key->signs != YES;
}

void key_template_report(const struct key_template *key)
{
  /* GnuTLS also sets CKA_DECRYPT for every RSA signing key. Only an attempt to decrypt gets the explanation. */
  for (size_t i = 0; i < key->not_kept_count; i++) {
    notice("the new key pair has the token's own value of %s, not the one in its template",
           attribute_name(key->not_kept[i]).text);
  }
}
