/* Random numbers: PKCS#11 v2.40 section 5.16; and the legacy functions of 5.17. */
#include <errno.h>
#include <sys/random.h>

#include "module.h"

CK_RV C_SeedRandom(CK_SESSION_HANDLE handle, CK_BYTE_PTR, CK_ULONG)
{
  TRY(module_check_session(handle));
  return REFUSE(CKR_RANDOM_SEED_NOT_SUPPORTED, "random numbers come from the kernel, which needs no seed");
}

CK_RV C_GenerateRandom(CK_SESSION_HANDLE handle, CK_BYTE_PTR data, CK_ULONG size)
{
  TRY(module_check_session(handle));
  if (data == NULL && size > 0) return null_argument("the buffer");
  for (CK_ULONG done = 0; done < size;) {
    ssize_t got = getrandom(data + done, size - done, 0);
    if (got < 0 && errno != EINTR) return no_randomness();
    if (got > 0) done += (CK_ULONG)got;
  }
  return CKR_OK;
}

CK_RV C_GetFunctionStatus(CK_SESSION_HANDLE handle)
{
  TRY(module_check_session(handle));
  return ANSWER(CKR_FUNCTION_NOT_PARALLEL);
}

CK_RV C_CancelFunction(CK_SESSION_HANDLE handle) { return C_GetFunctionStatus(handle); }
