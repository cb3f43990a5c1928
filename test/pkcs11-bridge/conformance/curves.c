/*
 * Keys on P-256, P-384 and Ed25519 (v2.40 section 2.3 of the mechanisms; v3.0 for Edwards curves): how they are asked for, by
 * whom, and that their operations begin, go on and end like all others. The keys are a session's, and go with it.
 */
#include <stdlib.h>
#include <string.h>

#include "suite.h"

enum { SIGNATURE_SIZE = 64, P384_SIGNATURE_SIZE = 96, MESSAGE_MAX = 65535 };

static CK_BBOOL yes = CK_TRUE, no = CK_FALSE;
static CK_BYTE p256[] = {0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07}, ed25519[] = {0x06, 0x03, 0x2b, 0x65, 0x70};
static CK_BYTE edwards[] = "\x13\x0c" "edwards25519", p384[] = {0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x22};
static CK_BYTE p521[] = {0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23};
static CK_MECHANISM ecdsa = {CKM_ECDSA, NULL, 0}, ecdsa_sha256 = {CKM_ECDSA_SHA256, NULL, 0}, eddsa = {CKM_EDDSA, NULL, 0};

struct pair {
  CK_OBJECT_HANDLE public, private;
};

static CK_RV generate(CK_SESSION_HANDLE session, CK_MECHANISM_TYPE type, CK_BYTE *params, CK_ULONG size, struct pair *pair)
{
  CK_MECHANISM mechanism = {type, NULL, 0};
  CK_ATTRIBUTE public[] = {{CKA_VERIFY, &yes, 1}, {CKA_EC_PARAMS, params, size}};
  CK_ATTRIBUTE private[] = {{CKA_SIGN, &yes, 1}, {CKA_PRIVATE, &yes, 1}, {CKA_SENSITIVE, &yes, 1}};
  return p11->C_GenerateKeyPair(session, &mechanism, public, params == NULL ? 1 : 2, private, 3, &pair->public, &pair->private);
}

static void check_wishes(CK_SESSION_HANDLE h)
{
  struct pair pair;
  CK_ULONG bits = 2048;
  CK_MECHANISM curve = {CKM_EC_KEY_PAIR_GEN, NULL, 0}, rsa = {CKM_RSA_PKCS_KEY_PAIR_GEN, NULL, 0};
  CK_ATTRIBUTE public[] = {{CKA_EC_PARAMS, p256, sizeof p256}, {CKA_MODULUS_BITS, &bits, sizeof bits}}, none = {CKA_SIGN, &no, 1};
  EXPECT(generate(h, CKM_EC_KEY_PAIR_GEN, NULL, 0, &pair), CKR_TEMPLATE_INCOMPLETE);
  EXPECT(generate(h, CKM_EC_KEY_PAIR_GEN, p521, sizeof p521, &pair), CKR_CURVE_NOT_SUPPORTED);
  EXPECT(generate(h, CKM_EC_EDWARDS_KEY_PAIR_GEN, p384, sizeof p384, &pair), CKR_CURVE_NOT_SUPPORTED);
  EXPECT(generate(h, CKM_EC_KEY_PAIR_GEN, ed25519, sizeof ed25519, &pair), CKR_CURVE_NOT_SUPPORTED);
  EXPECT(generate(h, CKM_EC_EDWARDS_KEY_PAIR_GEN, p256, sizeof p256 - 1, &pair), CKR_CURVE_NOT_SUPPORTED);
  EXPECT(p11->C_GenerateKeyPair(h, &curve, public, 2, NULL, 0, &pair.public, &pair.private), CKR_ATTRIBUTE_TYPE_INVALID);
  EXPECT(p11->C_GenerateKeyPair(h, &rsa, public, 1, NULL, 0, &pair.public, &pair.private), CKR_ATTRIBUTE_TYPE_INVALID);
  EXPECT(p11->C_GenerateKeyPair(h, &curve, public, 1, &none, 1, &pair.public, &pair.private), CKR_TEMPLATE_INCONSISTENT);
}

static void check_attributes(CK_SESSION_HANDLE h, const struct pair *pair, CK_KEY_TYPE type, CK_ULONG point_size)
{
  CK_KEY_TYPE found = 0;
  CK_BYTE params[16], point[100];
  CK_ATTRIBUTE read[] = {{CKA_KEY_TYPE, &found, sizeof found}, {CKA_EC_PARAMS, params, sizeof params},
                         {CKA_EC_POINT, point, sizeof point}, {CKA_MODULUS, NULL, 0}};
  EXPECT(p11->C_GetAttributeValue(h, pair->public, read, 3), CKR_OK);
  HOLDS(found == type && params[0] == 0x06 && read[2].ulValueLen == 2 + point_size);
  HOLDS(point[0] == 0x04 && point[1] == point_size);
  EXPECT(p11->C_GetAttributeValue(h, pair->public, read + 3, 1), CKR_ATTRIBUTE_TYPE_INVALID);
  read[3].type = CKA_VALUE;
  EXPECT(p11->C_GetAttributeValue(h, pair->private, read + 3, 1), CKR_ATTRIBUTE_SENSITIVE);

  /* The same public key as a session's own object, with and without the string around its point. */
  static CK_OBJECT_CLASS class = CKO_PUBLIC_KEY;
  CK_OBJECT_HANDLE own;
  CK_ATTRIBUTE template[] = {{CKA_CLASS, &class, sizeof class}, {CKA_KEY_TYPE, &type, sizeof type},
                             {CKA_EC_PARAMS, params, read[1].ulValueLen}, {CKA_EC_POINT, point, 2 + point_size}};
  CK_BYTE signature[P384_SIGNATURE_SIZE], text[32] = "text";
  CK_ULONG size = sizeof signature;
  CK_MECHANISM *mechanism = type == CKK_EC ? &ecdsa : &eddsa;
  EXPECT(p11->C_SignInit(h, mechanism, pair->private), CKR_OK);
  EXPECT(p11->C_Sign(h, text, sizeof text, signature, &size), CKR_OK);
  for (int bare = 0; bare < 2; bare++) {
    if (bare) template[3].pValue = point + 2, template[3].ulValueLen = point_size;
    EXPECT(p11->C_CreateObject(h, template, 4, &own), CKR_OK);
    EXPECT(p11->C_VerifyInit(h, mechanism, own), CKR_OK);
    EXPECT(p11->C_Verify(h, text, sizeof text, signature, size), CKR_OK);
    EXPECT(p11->C_DestroyObject(h, own), CKR_OK);
  }
  template[3].ulValueLen--;
  EXPECT(p11->C_CreateObject(h, template, 4, &own), CKR_ATTRIBUTE_VALUE_INVALID);
  EXPECT(p11->C_CreateObject(h, template, 3, &own), CKR_TEMPLATE_INCOMPLETE);
}

/* Lengths are told, buffers kept, and what is signed in parts is what is signed at once. */
static void check_signing(CK_SESSION_HANDLE h, const struct pair *pair, CK_MECHANISM *mechanism, CK_ULONG expected)
{
  CK_BYTE text[64] = "a message", signature[P384_SIGNATURE_SIZE + 1] = {0};
  CK_ULONG size = 0;
  EXPECT(p11->C_SignInit(h, mechanism, pair->private), CKR_OK);
  EXPECT(p11->C_Sign(h, text, sizeof text, NULL, &size), CKR_OK);
  HOLDS(size == expected);
  size--;
  EXPECT(p11->C_Sign(h, text, sizeof text, signature, &size), CKR_BUFFER_TOO_SMALL);
  HOLDS(size == expected);
  EXPECT(p11->C_SignUpdate(h, text, 5), CKR_OK);
  EXPECT(p11->C_SignUpdate(h, text + 5, sizeof text - 5), CKR_OK);
  EXPECT(p11->C_SignFinal(h, signature, &size), CKR_OK);
  HOLDS(signature[expected] == 0);
  EXPECT(p11->C_VerifyInit(h, mechanism, pair->public), CKR_OK);
  EXPECT(p11->C_Verify(h, text, sizeof text, signature, size), CKR_OK);
  EXPECT(p11->C_VerifyInit(h, mechanism, pair->public), CKR_OK);
  EXPECT(p11->C_VerifyUpdate(h, text + 1, sizeof text - 1), CKR_OK);
  EXPECT(p11->C_VerifyFinal(h, signature, size), CKR_SIGNATURE_INVALID);
  EXPECT(p11->C_VerifyInit(h, mechanism, pair->public), CKR_OK);
  EXPECT(p11->C_Verify(h, text, sizeof text, signature, size - 1), CKR_SIGNATURE_LEN_RANGE);
}

/* Plain Ed25519 is what there is; and a message is kept as far as a request has room for it. */
static void check_messages(CK_SESSION_HANDLE h, const struct pair *pair)
{
  struct {
    CK_BBOOL is_prehashed;
    CK_ULONG context_size;
    CK_BYTE *context;
  } parameters = {0};
  CK_MECHANISM given = {CKM_EDDSA, &parameters, sizeof parameters};
  CK_BYTE signature[SIGNATURE_SIZE], *long_one = calloc(1, MESSAGE_MAX + 1);
  CK_ULONG size = sizeof signature;
  check_signing(h, pair, &given, SIGNATURE_SIZE);
  parameters.is_prehashed = CK_TRUE;
  EXPECT(p11->C_SignInit(h, &given, pair->private), CKR_MECHANISM_PARAM_INVALID);
  parameters.is_prehashed = CK_FALSE;
  parameters.context_size = 1;
  EXPECT(p11->C_SignInit(h, &given, pair->private), CKR_MECHANISM_PARAM_INVALID);
  given.ulParameterLen = 1;
  EXPECT(p11->C_SignInit(h, &given, pair->private), CKR_MECHANISM_PARAM_INVALID);
  EXPECT(p11->C_SignInit(h, &eddsa, pair->private), CKR_OK);
  EXPECT(p11->C_Sign(h, long_one, MESSAGE_MAX, signature, &size), CKR_OK);
  EXPECT(p11->C_SignInit(h, &eddsa, pair->private), CKR_OK);
  EXPECT(p11->C_Sign(h, long_one, MESSAGE_MAX + 1, signature, &size), CKR_DATA_LEN_RANGE);
  EXPECT(p11->C_SignInit(h, &eddsa, pair->private), CKR_OK);
  EXPECT(p11->C_SignUpdate(h, long_one, MESSAGE_MAX), CKR_OK);
  EXPECT(p11->C_SignUpdate(h, long_one, 1), CKR_DATA_LEN_RANGE);
  EXPECT(p11->C_SignFinal(h, signature, &size), CKR_OPERATION_NOT_INITIALIZED);
  /* Nothing of these is left when their session goes. */
  EXPECT(p11->C_SignInit(h, &eddsa, pair->private), CKR_OK);
  EXPECT(p11->C_SignUpdate(h, long_one, 100), CKR_OK);
  EXPECT(p11->C_VerifyInit(h, &eddsa, pair->public), CKR_OK);
  EXPECT(p11->C_VerifyUpdate(h, long_one, 100), CKR_OK);
  free(long_one);
}

void check_curves(void)
{
  struct keys keys;
  struct pair on_p256, on_p384, on_edwards, by_gnutls;
  EXPECT(p11->C_Initialize(NULL), CKR_OK);
  CK_SESSION_HANDLE session = open_for_user(&keys), h = open_session(0);
  check_wishes(h);
  EXPECT(generate(h, CKM_EC_KEY_PAIR_GEN, p256, sizeof p256, &on_p256), CKR_OK);
  EXPECT(generate(h, CKM_EC_EDWARDS_KEY_PAIR_GEN, edwards, sizeof edwards - 1, &on_edwards), CKR_OK);
  EXPECT(generate(h, CKM_EDDSA, ed25519, sizeof ed25519, &by_gnutls), CKR_OK);
  EXPECT(generate(h, CKM_EC_KEY_PAIR_GEN, p384, sizeof p384, &on_p384), CKR_OK);
  check_attributes(h, &on_p384, CKK_EC, 97);
  check_signing(h, &on_p384, &ecdsa, P384_SIGNATURE_SIZE);
  check_attributes(h, &on_p256, CKK_EC, 65);
  check_attributes(h, &by_gnutls, CKK_EC_EDWARDS, 32);
  check_signing(h, &on_p256, &ecdsa, SIGNATURE_SIZE);
  check_signing(h, &on_p256, &ecdsa_sha256, SIGNATURE_SIZE);
  check_signing(h, &on_edwards, &eddsa, SIGNATURE_SIZE);
  EXPECT(p11->C_SignInit(h, &eddsa, on_p256.private), CKR_KEY_TYPE_INCONSISTENT);
  EXPECT(p11->C_SignInit(h, &ecdsa, keys.signer), CKR_KEY_TYPE_INCONSISTENT);
  EXPECT(p11->C_EncryptInit(h, &ecdsa, on_p256.public), CKR_MECHANISM_INVALID);
  check_messages(h, &on_edwards);
  EXPECT(p11->C_CloseSession(h), CKR_OK);
  EXPECT(p11->C_CloseSession(session), CKR_OK);
  EXPECT(p11->C_Finalize(NULL), CKR_OK);
}
