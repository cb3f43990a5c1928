/*
 * Generates a key with CKA_DESTROYABLE = FALSE, which pkcs11-tool cannot do, and tries to destroy it.
 * usage: undestroyable MODULE PIN LABEL; prints the result of C_DestroyObject.
 */
#include <dlfcn.h>
#include <stdio.h>
#include <string.h>

#include <p11-kit/pkcs11.h>

int main(int count, char **arguments)
{
  void *module = count < 4 ? NULL : dlopen(arguments[1], RTLD_NOW | RTLD_LOCAL);
  CK_C_GetFunctionList get_list = module == NULL ? NULL : (CK_C_GetFunctionList)dlsym(module, "C_GetFunctionList");
  if (get_list == NULL) return 2;
  CK_FUNCTION_LIST *p11;
  CK_SESSION_HANDLE session;
  CK_OBJECT_HANDLE public_key, private_key;
  CK_BBOOL yes = CK_TRUE, no = CK_FALSE;
  CK_ULONG bits = 1024;
  CK_MECHANISM mechanism = {CKM_RSA_PKCS_KEY_PAIR_GEN, NULL, 0};
  CK_ATTRIBUTE size = {CKA_MODULUS_BITS, &bits, sizeof bits};
  CK_ATTRIBUTE private[] = {{CKA_TOKEN, &yes, sizeof yes},
                            {CKA_DESTROYABLE, &no, sizeof no},
                            {CKA_LABEL, arguments[3], strlen(arguments[3])}};
  if (get_list(&p11) != CKR_OK || p11->C_Initialize(NULL) != CKR_OK ||
      p11->C_OpenSession(0, CKF_SERIAL_SESSION | CKF_RW_SESSION, NULL, NULL, &session) != CKR_OK ||
      p11->C_Login(session, CKU_USER, (CK_BYTE *)arguments[2], strlen(arguments[2])) != CKR_OK ||
      p11->C_GenerateKeyPair(session, &mechanism, &size, 1, private, 3, &public_key, &private_key) != CKR_OK)
    return 1;
  CK_RV result = p11->C_DestroyObject(session, private_key);
  puts(result == CKR_ACTION_PROHIBITED ? "prohibited" : "not prohibited");
  return 0;
}
