/* Message digesting: PKCS#11 v2.40 section 5.10. The module hashes locally, without holding the lock. */
#include "operation.h"

CK_RV C_DigestInit(CK_SESSION_HANDLE handle, CK_MECHANISM_PTR mechanism)
{
  return operation_start_digest(handle, mechanism);
}

/* Implements C_Digest and C_DigestFinal. Ends the operation, unless it only returns the length. */
static CK_RV finish(CK_SESSION_HANDLE handle, bool whole, const uint8_t *data, size_t size, CK_BYTE_PTR digest,
                    CK_ULONG_PTR digest_size)
{
  struct session *session;
  struct operation *operation;
  TRY(operation_enter(handle, CKF_DIGEST, whole, &session, &operation));
  if (digest_size == NULL || (data == NULL && size > 0)) {
    return operation_fail(operation, null_argument("the data or the digest length"));
  }
  size_t need = hash_size(operation->mechanism.hash);
  bool fits = digest != NULL && *digest_size >= need;
  *digest_size = need;
  if (!fits) return module_leave_with(digest == NULL ? CKR_OK : ANSWER(CKR_BUFFER_TOO_SMALL));

  struct work work;
  operation_take(session, CKF_DIGEST, &work);
  hash_update(&work.operation.hash, data, size);
  hash_finish(&work.operation.hash, digest);
  work.operation.stage = STAGE_NONE;
  return operation_give_back(&work, CKR_OK);
}

CK_RV C_Digest(CK_SESSION_HANDLE handle, CK_BYTE_PTR data, CK_ULONG size, CK_BYTE_PTR digest, CK_ULONG_PTR digest_size)
{
  return finish(handle, true, data, size, digest, digest_size);
}

CK_RV C_DigestUpdate(CK_SESSION_HANDLE handle, CK_BYTE_PTR part, CK_ULONG size)
{
  return operation_update(handle, CKF_DIGEST, part, size);
}

/* No key here has a value that could be digested. */
CK_RV C_DigestKey(CK_SESSION_HANDLE handle, CK_OBJECT_HANDLE)
{
  struct session *session;
  struct operation *operation;
  TRY(operation_enter(handle, CKF_DIGEST, false, &session, &operation));
  return operation_fail(operation, REFUSE(CKR_KEY_INDIGESTIBLE, "this token has no secret keys to digest"));
}

CK_RV C_DigestFinal(CK_SESSION_HANDLE handle, CK_BYTE_PTR digest, CK_ULONG_PTR digest_size)
{
  return finish(handle, false, NULL, 0, digest, digest_size);
}
