/* Typed reading of the attribute templates that applications pass in, and the refusals that name an attribute. */
#pragma once

#include <stdbool.h>

#include "curve.h"
#include "pkcs11.h"

/* Refuses a template in which an attribute has a length, but no value. */
CK_RV template_check(const CK_ATTRIBUTE *template, CK_ULONG count);
/* The first attribute of a type; NULL when there is none. */
const CK_ATTRIBUTE *template_find(const CK_ATTRIBUTE *template, CK_ULONG count, CK_ATTRIBUTE_TYPE type);
/* Whether the template has a boolean attribute that is TRUE. */
bool template_is_true(const CK_ATTRIBUTE *template, CK_ULONG count, CK_ATTRIBUTE_TYPE type);
/* Reads CKA_KEY_TYPE, and refuses an unsupported one. */
CK_RV template_key_type(const CK_ATTRIBUTE *template, CK_ULONG count, CK_KEY_TYPE *key_type);

/* Each refuses a value of the wrong length. */
CK_RV attribute_bool(const CK_ATTRIBUTE *attribute, bool *value);
CK_RV attribute_number(const CK_ATTRIBUTE *attribute, CK_ULONG *value);
CK_RV attribute_date(const CK_ATTRIBUTE *attribute);
CK_RV attribute_within(const CK_ATTRIBUTE *attribute, CK_ULONG max);

/* Refusals. `expected` and `object` are noun phrases, such as "a CK_DATE" and "a certificate". */
CK_RV attribute_malformed(const CK_ATTRIBUTE *attribute, const char *expected);
CK_RV attribute_unknown(const CK_ATTRIBUTE *attribute, const char *object);
CK_RV attribute_missing(CK_ATTRIBUTE_TYPE type);
