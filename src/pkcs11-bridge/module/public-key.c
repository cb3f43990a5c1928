#include "public-key.h"

#include "stored.h"
#include "template.h"

static CK_RV set_bytes(struct object *object, CK_ATTRIBUTE_TYPE type, const void *value, CK_ULONG size)
{
  return object_set(object, type, KIND_BYTES, value, size) ? CKR_OK : out_of_memory();
}

/* Strips leading zeros, so that the length of the modulus is the key's size. */
static CK_RV set_integer(struct object *object, const CK_ATTRIBUTE *attribute, CK_ULONG max)
{
  CK_ATTRIBUTE number = *attribute;
  while (number.ulValueLen > 0 && *(uint8_t *)number.pValue == 0) {
    number.pValue = (uint8_t *)number.pValue + 1;
    number.ulValueLen--;
  }
  if (number.ulValueLen == 0) return attribute_malformed(attribute, "a positive number");
  TRY(attribute_within(&number, max));
  return set_bytes(object, number.type, number.pValue, number.ulValueLen);
}

static CK_RV set_attribute(struct object *object, const CK_ATTRIBUTE *attribute)
{
  bool value;
  switch (attribute->type) {
  case CKA_MODULUS:
    return set_integer(object, attribute, MODULUS_MAX);
  case CKA_PUBLIC_EXPONENT:
    return set_integer(object, attribute, EXPONENT_MAX);
  case CKA_START_DATE:
  case CKA_END_DATE:
    TRY(attribute_date(attribute));
    [[fallthrough]];
  case CKA_LABEL:
  case CKA_ID:
  case CKA_SUBJECT:
  case CKA_EC_PARAMS:
  case CKA_EC_POINT:
    return set_bytes(object, attribute->type, attribute->pValue, attribute->ulValueLen);
  /* The caller has read the first two, and the others follow from the key. */
  case CKA_CLASS:
  case CKA_KEY_TYPE:
  case CKA_MODULUS_BITS:
  case CKA_PUBLIC_KEY_INFO:
    return CKR_OK;
  case CKA_TRUSTED:
    TRY(attribute_bool(attribute, &value));
    if (!value) return CKR_OK;
    return REFUSE(CKR_ATTRIBUTE_VALUE_INVALID, "this token marks no public key as trusted: remove CKA_TRUSTED = TRUE");
  case CKA_TOKEN:
  case CKA_PRIVATE:
  case CKA_VERIFY:
  case CKA_ENCRYPT:
    TRY(attribute_bool(attribute, &value));
    return object_set_bool(object, attribute->type, value) ? CKR_OK : out_of_memory();
  case CKA_WRAP:
  case CKA_VERIFY_RECOVER:
  case CKA_DERIVE:
  case CKA_MODIFIABLE:
  case CKA_COPYABLE:
  case CKA_DESTROYABLE:
    return attribute_bool(attribute, &value);
  default:
    return attribute_unknown(attribute, "a public key");
  }
}

static bool set_defaults(struct object *object)
{
  static const CK_ATTRIBUTE_TYPE yes[] = {CKA_VERIFY, CKA_ENCRYPT, CKA_MODIFIABLE, CKA_COPYABLE, CKA_DESTROYABLE};
  static const CK_ATTRIBUTE_TYPE no[] = {CKA_TOKEN, CKA_PRIVATE, CKA_TRUSTED, CKA_WRAP,
                                         CKA_VERIFY_RECOVER, CKA_DERIVE, CKA_LOCAL};
  static const CK_ATTRIBUTE_TYPE empty[] = {CKA_LABEL, CKA_ID, CKA_SUBJECT, CKA_START_DATE, CKA_END_DATE};
  bool good = object_set_number(object, CKA_CLASS, CKO_PUBLIC_KEY) &&
              object_set_number(object, CKA_KEY_GEN_MECHANISM, CK_UNAVAILABLE_INFORMATION);
  for (size_t i = 0; i < COUNT(yes); i++) good = good && object_set_bool(object, yes[i], true);
  for (size_t i = 0; i < COUNT(no); i++) good = good && object_set_bool(object, no[i], false);
  for (size_t i = 0; i < COUNT(empty); i++) good = good && object_set(object, empty[i], KIND_BYTES, NULL, 0);
  return good;
}

static CK_RV finish_rsa(struct object *object)
{
  struct attribute modulus;
  if (!object_find(object, CKA_MODULUS, &modulus)) return attribute_missing(CKA_MODULUS);
  if (!object_find(object, CKA_PUBLIC_EXPONENT, NULL)) return attribute_missing(CKA_PUBLIC_EXPONENT);
  CK_ULONG bits = modulus.size * 8;
  for (uint8_t top = modulus.value[0]; (top & 0x80) == 0; top = (uint8_t)(top << 1)) bits--;
  return object_set_number(object, CKA_MODULUS_BITS, bits) ? CKR_OK : out_of_memory();
}

static CK_RV finish_on_curve(struct object *object, CK_KEY_TYPE type)
{
  struct attribute params, point;
  if (!object_find(object, CKA_EC_PARAMS, &params)) return attribute_missing(CKA_EC_PARAMS);
  if (!object_find(object, CKA_EC_POINT, &point)) return attribute_missing(CKA_EC_POINT);
  enum curve curve = curve_named(params.value, params.size);
  if (!curve_suits(curve, type)) return curve_refused();
  if (curve_point(curve, point.value, point.size).data == NULL) {
    return REFUSE(CKR_ATTRIBUTE_VALUE_INVALID, "CKA_EC_POINT has %lu bytes, but must be an uncompressed P-256 point of 65 "
                  "bytes, a P-384 point of 97 or an Ed25519 key of 32, bare or in a DER OCTET STRING", point.size);
  }
  return object_set_bool(object, CKA_ENCRYPT, false) ? CKR_OK : out_of_memory();
}

CK_RV public_key_build(struct object *object, const CK_ATTRIBUTE *template, CK_ULONG count)
{
  CK_KEY_TYPE type;
  TRY(template_key_type(template, count, &type));
  if (!set_defaults(object) || !object_set_number(object, CKA_KEY_TYPE, type)) return out_of_memory();
  for (CK_ULONG i = 0; i < count; i++) TRY(set_attribute(object, &template[i]));
  return type == CKK_RSA ? finish_rsa(object) : finish_on_curve(object, type);
}

CK_RV public_key_store(const struct session *session, struct object *object, CK_OBJECT_HANDLE *created)
{
  static const CK_ATTRIBUTE_TYPE sent[] = {CKA_LABEL, CKA_ID, CKA_SUBJECT, CKA_MODULUS, CKA_PUBLIC_EXPONENT, CKA_EC_POINT};
  struct attribute attributes[COUNT(sent)], params;
  size_t count = 0;
  enum curve curve = object_find(object, CKA_EC_PARAMS, &params) ? curve_named(params.value, params.size) : CURVE_NONE;
  for (size_t i = 0; i < COUNT(sent); i++) {
    struct attribute *each = &attributes[count];
    if (!object_find(object, sent[i], each)) continue;
    /* The daemon recognises the curve by the length of the bare point. */
    if (each->type == CKA_EC_POINT) {
      struct bytes point = curve_point(curve, each->value, each->size);
      each->value = point.data;
      each->size = point.size;
    }
    count++;
  }
  CK_RV result = stored_send(session, CKO_PUBLIC_KEY, attributes, count, created);
  object_clear(object);
  return result;
}
