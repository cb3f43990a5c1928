#include "template.h"

#include <string.h>

#include "names.h"
#include "refusal.h"

CK_RV template_check(const CK_ATTRIBUTE *template, CK_ULONG count)
{
  if (template == NULL) return count == 0 ? CKR_OK : null_argument("a template");
  for (CK_ULONG i = 0; i < count; i++) {
    if (template[i].pValue == NULL && template[i].ulValueLen != 0) {
      return null_argument(attribute_name(template[i].type).text);
    }
  }
  return CKR_OK;
}

const CK_ATTRIBUTE *template_find(const CK_ATTRIBUTE *template, CK_ULONG count, CK_ATTRIBUTE_TYPE type)
{
  for (CK_ULONG i = 0; i < count; i++) {
    if (template[i].type == type) return &template[i];
  }
  return NULL;
}

bool template_is_true(const CK_ATTRIBUTE *template, CK_ULONG count, CK_ATTRIBUTE_TYPE type)
{
  const CK_ATTRIBUTE *found = template_find(template, count, type);
  return found != NULL && found->ulValueLen == sizeof(CK_BBOOL) && *(const CK_BBOOL *)found->pValue != CK_FALSE;
}

CK_RV template_key_type(const CK_ATTRIBUTE *template, CK_ULONG count, CK_KEY_TYPE *key_type)
{
  const CK_ATTRIBUTE *given = template_find(template, count, CKA_KEY_TYPE);
  CK_KEY_TYPE type = CKK_RSA;
  CK_RV result = given == NULL ? attribute_missing(CKA_KEY_TYPE) : attribute_number(given, &type);
  *key_type = type;
  if (result != CKR_OK || type == CKK_RSA || type == CKK_EC || type == CKK_EC_EDWARDS) return result;
  return REFUSE(CKR_ATTRIBUTE_VALUE_INVALID, "CKA_KEY_TYPE is 0x%lx, but this token supports CKK_RSA, CKK_EC and "
                "CKK_EC_EDWARDS", type);
}

CK_RV attribute_bool(const CK_ATTRIBUTE *attribute, bool *value)
{
  bool is_good = attribute->ulValueLen == sizeof(CK_BBOOL);
  *value = is_good && *(const CK_BBOOL *)attribute->pValue != CK_FALSE;
  return is_good ? CKR_OK : attribute_malformed(attribute, "a CK_BBOOL of 1 byte");
}

CK_RV attribute_number(const CK_ATTRIBUTE *attribute, CK_ULONG *value)
{
  *value = 0;
  if (attribute->ulValueLen != sizeof *value) return attribute_malformed(attribute, "a CK_ULONG of 8 bytes");
  memcpy(value, attribute->pValue, sizeof *value); /* callers need not align it */
  return CKR_OK;
}

CK_RV attribute_date(const CK_ATTRIBUTE *attribute)
{
  bool is_good = attribute->ulValueLen == 0 || attribute->ulValueLen == sizeof(CK_DATE);
  return is_good ? CKR_OK : attribute_malformed(attribute, "a CK_DATE of 8 bytes");
}

CK_RV attribute_within(const CK_ATTRIBUTE *attribute, CK_ULONG max)
{
  if (attribute->ulValueLen <= max) return CKR_OK;
  return REFUSE(CKR_ATTRIBUTE_VALUE_INVALID, "%s has %lu bytes, but this token accepts at most %lu",
                attribute_name(attribute->type).text, attribute->ulValueLen, max);
}

CK_RV attribute_malformed(const CK_ATTRIBUTE *attribute, const char *expected)
{
  return REFUSE(CKR_ATTRIBUTE_VALUE_INVALID, "%s has a value of %lu bytes that is not %s",
                attribute_name(attribute->type).text, attribute->ulValueLen, expected);
}

CK_RV attribute_unknown(const CK_ATTRIBUTE *attribute, const char *object)
{
  return REFUSE(CKR_ATTRIBUTE_TYPE_INVALID, "the template has %s, which this token does not support for %s: remove the "
                "attribute", attribute_name(attribute->type).text, object);
}

CK_RV attribute_missing(CK_ATTRIBUTE_TYPE type)
{
  return REFUSE(CKR_TEMPLATE_INCOMPLETE, "the template lacks %s, which this object needs", attribute_name(type).text);
}
