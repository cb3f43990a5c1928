/* The shared object's exports: the v2.40 and v3.0 functions that return the function list. */
#include <pthread.h>
#include <stdbool.h>
#include <string.h>

#include "refusal.h"

#define EXPORT __attribute__((visibility("default")))

/* PKCS#11 v3.0 section 5.1.4; p11-kit 0.24 lacks it. */
typedef struct {
  CK_UTF8CHAR *name;
  void *functions;
  CK_FLAGS flags;
} interface;

CK_RV C_GetInterfaceList(interface *list, CK_ULONG *count);
CK_RV C_GetInterface(CK_UTF8CHAR *name, CK_VERSION *version, interface **found, CK_FLAGS flags);

/* All but C_GetFunctionList, with their parameters. */
#define EACH_FUNCTION(F) \
  F(C_Initialize, (void *a), (a)) \
  F(C_Finalize, (void *a), (a)) \
  F(C_GetInfo, (CK_INFO *a), (a)) \
  F(C_GetSlotList, (CK_BBOOL a, CK_SLOT_ID *b, CK_ULONG *c), (a, b, c)) \
  F(C_GetSlotInfo, (CK_SLOT_ID a, CK_SLOT_INFO *b), (a, b)) \
  F(C_GetTokenInfo, (CK_SLOT_ID a, CK_TOKEN_INFO *b), (a, b)) \
  F(C_WaitForSlotEvent, (CK_FLAGS a, CK_SLOT_ID *b, void *c), (a, b, c)) \
  F(C_GetMechanismList, (CK_SLOT_ID a, CK_MECHANISM_TYPE *b, CK_ULONG *c), (a, b, c)) \
  F(C_GetMechanismInfo, (CK_SLOT_ID a, CK_MECHANISM_TYPE b, CK_MECHANISM_INFO *c), (a, b, c)) \
  F(C_InitToken, (CK_SLOT_ID a, CK_BYTE *b, CK_ULONG c, CK_BYTE *d), (a, b, c, d)) \
  F(C_InitPIN, (CK_ULONG h, CK_BYTE *a, CK_ULONG b), (h, a, b)) \
  F(C_SetPIN, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG d), (h, a, b, c, d)) \
  F(C_OpenSession, (CK_SLOT_ID a, CK_FLAGS b, void *c, CK_NOTIFY d, CK_ULONG *e), (a, b, c, d, e)) \
  F(C_CloseSession, (CK_ULONG h), (h)) \
  F(C_CloseAllSessions, (CK_SLOT_ID a), (a)) \
  F(C_GetSessionInfo, (CK_ULONG h, CK_SESSION_INFO *a), (h, a)) \
  F(C_GetOperationState, (CK_ULONG h, CK_BYTE *a, CK_ULONG *b), (h, a, b)) \
  F(C_SetOperationState, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_ULONG c, CK_ULONG d), (h, a, b, c, d)) \
  F(C_Login, (CK_ULONG h, CK_USER_TYPE a, CK_BYTE *b, CK_ULONG c), (h, a, b, c)) \
  F(C_Logout, (CK_ULONG h), (h)) \
  F(C_CreateObject, (CK_ULONG h, CK_ATTRIBUTE *a, CK_ULONG b, CK_ULONG *c), (h, a, b, c)) \
  F(C_CopyObject, (CK_ULONG h, CK_ULONG a, CK_ATTRIBUTE *b, CK_ULONG c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_DestroyObject, (CK_ULONG h, CK_ULONG a), (h, a)) \
  F(C_GetObjectSize, (CK_ULONG h, CK_ULONG a, CK_ULONG *b), (h, a, b)) \
  F(C_GetAttributeValue, (CK_ULONG h, CK_ULONG a, CK_ATTRIBUTE *b, CK_ULONG c), (h, a, b, c)) \
  F(C_SetAttributeValue, (CK_ULONG h, CK_ULONG a, CK_ATTRIBUTE *b, CK_ULONG c), (h, a, b, c)) \
  F(C_FindObjectsInit, (CK_ULONG h, CK_ATTRIBUTE *a, CK_ULONG b), (h, a, b)) \
  F(C_FindObjects, (CK_ULONG h, CK_ULONG *a, CK_ULONG b, CK_ULONG *c), (h, a, b, c)) \
  F(C_FindObjectsFinal, (CK_ULONG h), (h)) \
  F(C_EncryptInit, (CK_ULONG h, CK_MECHANISM *a, CK_ULONG b), (h, a, b)) \
  F(C_Encrypt, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_EncryptUpdate, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_EncryptFinal, (CK_ULONG h, CK_BYTE *a, CK_ULONG *b), (h, a, b)) \
  F(C_DecryptInit, (CK_ULONG h, CK_MECHANISM *a, CK_ULONG b), (h, a, b)) \
  F(C_Decrypt, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_DecryptUpdate, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_DecryptFinal, (CK_ULONG h, CK_BYTE *a, CK_ULONG *b), (h, a, b)) \
  F(C_DigestInit, (CK_ULONG h, CK_MECHANISM *a), (h, a)) \
  F(C_Digest, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_DigestUpdate, (CK_ULONG h, CK_BYTE *a, CK_ULONG b), (h, a, b)) \
  F(C_DigestKey, (CK_ULONG h, CK_ULONG a), (h, a)) \
  F(C_DigestFinal, (CK_ULONG h, CK_BYTE *a, CK_ULONG *b), (h, a, b)) \
  F(C_SignInit, (CK_ULONG h, CK_MECHANISM *a, CK_ULONG b), (h, a, b)) \
  F(C_Sign, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_SignUpdate, (CK_ULONG h, CK_BYTE *a, CK_ULONG b), (h, a, b)) \
  F(C_SignFinal, (CK_ULONG h, CK_BYTE *a, CK_ULONG *b), (h, a, b)) \
  F(C_SignRecoverInit, (CK_ULONG h, CK_MECHANISM *a, CK_ULONG b), (h, a, b)) \
  F(C_SignRecover, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_VerifyInit, (CK_ULONG h, CK_MECHANISM *a, CK_ULONG b), (h, a, b)) \
  F(C_Verify, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG d), (h, a, b, c, d)) \
  F(C_VerifyUpdate, (CK_ULONG h, CK_BYTE *a, CK_ULONG b), (h, a, b)) \
  F(C_VerifyFinal, (CK_ULONG h, CK_BYTE *a, CK_ULONG b), (h, a, b)) \
  F(C_VerifyRecoverInit, (CK_ULONG h, CK_MECHANISM *a, CK_ULONG b), (h, a, b)) \
  F(C_VerifyRecover, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_DigestEncryptUpdate, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_DecryptDigestUpdate, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_SignEncryptUpdate, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_DecryptVerifyUpdate, (CK_ULONG h, CK_BYTE *a, CK_ULONG b, CK_BYTE *c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_GenerateKey, (CK_ULONG h, CK_MECHANISM *a, CK_ATTRIBUTE *b, CK_ULONG c, CK_ULONG *d), (h, a, b, c, d)) \
  F(C_GenerateKeyPair, (CK_ULONG h, CK_MECHANISM *a, CK_ATTRIBUTE *b, CK_ULONG c, CK_ATTRIBUTE *d, CK_ULONG e, \
                        CK_ULONG *f, CK_ULONG *g), (h, a, b, c, d, e, f, g)) \
  F(C_WrapKey, (CK_ULONG h, CK_MECHANISM *a, CK_ULONG b, CK_ULONG c, CK_BYTE *d, CK_ULONG *e), (h, a, b, c, d, e)) \
  F(C_UnwrapKey, (CK_ULONG h, CK_MECHANISM *a, CK_ULONG b, CK_BYTE *c, CK_ULONG d, CK_ATTRIBUTE *e, CK_ULONG f, \
                  CK_ULONG *g), (h, a, b, c, d, e, f, g)) \
  F(C_DeriveKey, (CK_ULONG h, CK_MECHANISM *a, CK_ULONG b, CK_ATTRIBUTE *c, CK_ULONG d, CK_ULONG *e), (h, a, b, c, d, e)) \
  F(C_SeedRandom, (CK_ULONG h, CK_BYTE *a, CK_ULONG b), (h, a, b)) \
  F(C_GenerateRandom, (CK_ULONG h, CK_BYTE *a, CK_ULONG b), (h, a, b)) \
  F(C_GetFunctionStatus, (CK_ULONG h), (h)) \
  F(C_CancelFunction, (CK_ULONG h), (h))

/* Disables cancellation during a call, because a cancelled thread would leak a lock or a connection. */
#define UNCANCELLED(name, parameters, arguments) \
  static CK_RV uncancelled_##name parameters \
  { \
    int state; \
    pthread_testcancel(); \
    (void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state); \
    struct refusal refusal; \
    refusal_begin(&refusal); \
    CK_RV result = refusal_end(&refusal, #name, name arguments); \
    (void)pthread_setcancelstate(state, NULL); \
    return result; \
  }
EACH_FUNCTION(UNCANCELLED)

#define ENTRY(name, parameters, arguments) .name = uncancelled_##name,
static CK_FUNCTION_LIST functions = {
  .version = {2, 40},
  .C_GetFunctionList = C_GetFunctionList,
  EACH_FUNCTION(ENTRY)
};

static CK_UTF8CHAR name_of_interface[] = "PKCS 11";
static interface only = {name_of_interface, &functions, 0};

static CK_RV refuse_null(const char *function)
{
  struct refusal refusal;
  refusal_begin(&refusal);
  return refusal_end(&refusal, function, null_argument("the result"));
}

EXPORT CK_RV C_GetFunctionList(CK_FUNCTION_LIST_PTR_PTR list)
{
  if (list == NULL) return refuse_null(__func__);
  *list = &functions;
  return CKR_OK;
}

EXPORT CK_RV C_GetInterfaceList(interface *list, CK_ULONG *count)
{
  if (count == NULL) return refuse_null(__func__);
  bool fits = list == NULL || *count >= 1;
  *count = 1;
  if (!fits) return ANSWER(CKR_BUFFER_TOO_SMALL);
  if (list != NULL) *list = only;
  return CKR_OK;
}

/* The interface has no flags (such as fork safety), so a request for any flag finds nothing. */
EXPORT CK_RV C_GetInterface(CK_UTF8CHAR *name, CK_VERSION *version, interface **found, CK_FLAGS flags)
{
  if (found == NULL) return refuse_null(__func__);
  bool same_name = name == NULL || strcmp((const char *)name, (const char *)name_of_interface) == 0;
  bool same_version = version == NULL || (version->major == functions.version.major &&
                                          version->minor == functions.version.minor);
  if (!same_name || !same_version || flags != 0) return ANSWER(CKR_FUNCTION_FAILED);
  *found = &only;
  return CKR_OK;
}
