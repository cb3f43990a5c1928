/* Objects and who they belong to (v2.40 sections 2.4, 4 and 5.7), and what may be done with them. */
#include <string.h>

#include "suite.h"

enum { OBJECTS = 2000 };

static CK_BBOOL yes = CK_TRUE;
static CK_BYTE numbers[MODULUS_SIZE + 256] = {0xff}; /* the first bytes are a modulus, all of them no name */

static CK_RV create_public_key(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE *created)
{
  static CK_OBJECT_CLASS class = CKO_PUBLIC_KEY;
  static CK_KEY_TYPE rsa = CKK_RSA;
  CK_ATTRIBUTE template[] = {{CKA_CLASS, &class, sizeof class}, {CKA_KEY_TYPE, &rsa, sizeof rsa},
                             {CKA_MODULUS, numbers, MODULUS_SIZE}, {CKA_PUBLIC_EXPONENT, "\1\0\1", 3}};
  return p11->C_CreateObject(session, template, 4, created);
}

static CK_RV look_at(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE object)
{
  CK_ATTRIBUTE class = {CKA_CLASS, NULL, 0};
  return p11->C_GetAttributeValue(session, object, &class, 1);
}

/* All sessions see an object, and it goes with its own. */
static void check_owners(CK_SESSION_HANDLE session)
{
  static CK_OBJECT_HANDLE kept[OBJECTS], lost[OBJECTS];
  CK_SESSION_HANDLE other = open_session(0);
  for (int i = 0; i < OBJECTS; i++) {
    EXPECT(create_public_key(session, &kept[i]), CKR_OK);
    EXPECT(create_public_key(other, &lost[i]), CKR_OK);
  }
  EXPECT(look_at(session, lost[1]), CKR_OK);
  EXPECT(p11->C_DestroyObject(session, lost[0]), CKR_OK);
  EXPECT(p11->C_DestroyObject(other, kept[0]), CKR_OK);
  EXPECT(look_at(session, kept[0]), CKR_OBJECT_HANDLE_INVALID);
  EXPECT(p11->C_CloseSession(other), CKR_OK);
  for (int i = 1; i < OBJECTS; i++) EXPECT(look_at(session, kept[i]), CKR_OK);
  for (int i = 0; i < OBJECTS; i += OBJECTS / 10) EXPECT(look_at(session, lost[i]), CKR_OBJECT_HANDLE_INVALID);
  EXPECT(create_public_key(session, &kept[0]), CKR_OK);
  EXPECT(look_at(session, kept[0]), CKR_OK);
}

/* Section 4.7.1: from when to when a key may be used. */
static void check_dates(CK_SESSION_HANDLE session)
{
  static CK_OBJECT_CLASS class = CKO_PUBLIC_KEY;
  static CK_KEY_TYPE rsa = CKK_RSA;
  CK_DATE start = {{'2', '0', '2', '6'}, {'1', '2'}, {'3', '1'}}, found = {0};
  CK_ATTRIBUTE template[] = {{CKA_CLASS, &class, sizeof class}, {CKA_KEY_TYPE, &rsa, sizeof rsa},
                             {CKA_MODULUS, numbers, MODULUS_SIZE}, {CKA_PUBLIC_EXPONENT, "\1\0\1", 3},
                             {CKA_START_DATE, &start, sizeof start}, {CKA_END_DATE, NULL, 0}};
  CK_OBJECT_HANDLE key = 0;
  EXPECT(p11->C_CreateObject(session, template, 6, &key), CKR_OK);
  CK_ATTRIBUTE asked = {CKA_START_DATE, &found, sizeof found};
  EXPECT(p11->C_GetAttributeValue(session, key, &asked, 1), CKR_OK);
  HOLDS(memcmp(&found, &start, sizeof start) == 0);
  template[4].ulValueLen = 4;
  EXPECT(p11->C_CreateObject(session, template, 6, &key), CKR_ATTRIBUTE_VALUE_INVALID);
}

static void check_names(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE key)
{
  static CK_OBJECT_CLASS data = CKO_DATA;
  CK_ATTRIBUTE template[] = {{CKA_CLASS, &data, sizeof data}, {CKA_TOKEN, &yes, 1}, {CKA_VALUE, "value", 5}};
  CK_ATTRIBUTE id = {CKA_ID, "id", 2}, unknown = {CKA_VENDOR_DEFINED, "id", 2}, sensitive = {CKA_SENSITIVE, &yes, 1};
  CK_OBJECT_HANDLE object = 0;
  EXPECT(p11->C_CreateObject(session, template, 3, &object), CKR_OK);
  EXPECT(p11->C_SetAttributeValue(session, object, &id, 1), CKR_ATTRIBUTE_TYPE_INVALID);
  EXPECT(p11->C_DestroyObject(session, object), CKR_OK);
  EXPECT(p11->C_SetAttributeValue(session, key, &unknown, 1), CKR_ATTRIBUTE_TYPE_INVALID);
  EXPECT(p11->C_SetAttributeValue(session, key, &sensitive, 1), CKR_ATTRIBUTE_READ_ONLY);
}

/* Section 4.8: a key is used with the mechanisms of its CKA_ALLOWED_MECHANISMS. */
static void check_allowed(CK_SESSION_HANDLE session, const struct keys *keys)
{
  CK_MECHANISM_TYPE types[32];
  CK_ATTRIBUTE allowed = {CKA_ALLOWED_MECHANISMS, types, sizeof types};
  EXPECT(p11->C_GetAttributeValue(session, keys->signer, &allowed, 1), CKR_OK);
  CK_MECHANISM sha1 = {CKM_SHA1_RSA_PKCS, NULL, 0}, sha256 = {CKM_SHA256_RSA_PKCS, NULL, 0};
  for (CK_ULONG i = 0; i < allowed.ulValueLen / sizeof *types; i++) HOLDS(types[i] != sha1.mechanism);
  EXPECT(p11->C_SignInit(session, &sha1, keys->signer), CKR_MECHANISM_INVALID);
  /* A hash that the policy does not have, in a parameter; and one that leaves no room in a small key. */
  CK_RSA_PKCS_PSS_PARAMS parameters = {CKM_SHA_1, CKG_MGF1_SHA1, 20};
  CK_MECHANISM pss = {CKM_RSA_PKCS_PSS, &parameters, sizeof parameters};
  CK_RV refused = p11->C_SignInit(session, &pss, keys->signer);
  HOLDS(refused == CKR_MECHANISM_PARAM_INVALID || refused == CKR_MECHANISM_INVALID);
  EXPECT(p11->C_SignInit(session, &sha256, keys->signer), CKR_OK);
}

static bool is_set(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE object, CK_ATTRIBUTE_TYPE type)
{
  CK_BBOOL value = CK_FALSE;
  EXPECT(p11->C_GetAttributeValue(session, object, &(CK_ATTRIBUTE){type, &value, 1}, 1), CKR_OK);
  return value == CK_TRUE;
}

/* Section 5.7, C_CopyObject: a template may say where a copy goes and who sees it. */
static void check_copies(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE key)
{
  static CK_BBOOL no = CK_FALSE;
  CK_ATTRIBUTE wanted[] = {{CKA_TOKEN, &no, 1}, {CKA_PRIVATE, &no, 1}, {CKA_LABEL, "copy", 4}};
  CK_OBJECT_HANDLE copy = 0;
  EXPECT(p11->C_CopyObject(session, key, wanted, 3, &copy), CKR_OK);
  EXPECT(look_at(session, copy), CKR_OK);
  wanted[0].pValue = &yes;
  EXPECT(p11->C_CopyObject(session, key, wanted, 3, &copy), CKR_OK);
  HOLDS(copy != key && is_set(session, copy, CKA_TOKEN));
  EXPECT(p11->C_DestroyObject(session, copy), CKR_OK);
  EXPECT(p11->C_CopyObject(session, key, wanted + 1, 2, &copy), CKR_OK);
  wanted[1].pValue = &yes;
  EXPECT(p11->C_CopyObject(session, key, wanted + 1, 2, &copy), CKR_OK);
  HOLDS(is_set(session, copy, CKA_PRIVATE) && !is_set(session, copy, CKA_TOKEN));
  wanted[1].type = CKA_VERIFY;
  EXPECT(p11->C_CopyObject(session, key, wanted + 1, 2, &copy), CKR_ATTRIBUTE_READ_ONLY);
}

void check_objects(void)
{
  struct keys keys;
  EXPECT(p11->C_Initialize(NULL), CKR_OK);
  CK_SESSION_HANDLE session = open_for_user(&keys);
  check_dates(session);
  check_names(session, keys.signer);
  check_allowed(session, &keys);
  check_copies(session, keys.verifier);
  check_owners(session);
  EXPECT(p11->C_Finalize(NULL), CKR_OK);
}
