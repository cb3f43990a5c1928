/* C_Verify and its relatives. The module sends the public key to the daemon, so that session
 * objects work and no login is needed. */
#include <stdlib.h>

#include "operation.h"
#include "rpc.h"

CK_RV C_VerifyInit(CK_SESSION_HANDLE handle, CK_MECHANISM_PTR mechanism, CK_OBJECT_HANDLE key)
{
  return operation_start(handle, mechanism, key, CKF_VERIFY);
}

static CK_RV request_verdict(struct work *work, const uint8_t *signature)
{
  struct operation *operation = &work->operation;
  TRY(operation_end_input(operation));
  size_t capacity = operation->public_key_size + operation_encoded_max(operation) + 2 + operation->signature_size;
  uint8_t *buffer = malloc(capacity);
  if (buffer == NULL) return out_of_memory();
  struct writer body = writer_over(buffer, capacity);
  write_fixed(&body, operation->public_key, operation->public_key_size);
  operation_write(operation, &body);
  write_bytes(&body, signature, operation->signature_size);
  enum op op = operation->mechanism.key_type == CKK_RSA ? OP_VERIFY : OP_VERIFY_ON_CURVE;
  struct call call = {.op = op, .body = &body, .deadline = work->target.deadline};
  struct reply reply;
  CK_RV result = rpc_call(work->target.generation, &call, &reply);
  reply_free(&reply);
  free(buffer);
  return result;
}

/* Implements C_Verify and C_VerifyFinal. Always ends the operation. */
static CK_RV finish(CK_SESSION_HANDLE handle, bool whole, const uint8_t *data, size_t size, const uint8_t *signature,
                    size_t signature_size)
{
  struct session *session;
  struct operation *operation;
  TRY(operation_enter(handle, CKF_VERIFY, whole, &session, &operation));
  if (signature == NULL || (data == NULL && size > 0)) {
    return operation_fail(operation, null_argument("the data or the signature"));
  }
  if (signature_size != operation->signature_size) {
    return operation_fail(operation, REFUSE(CKR_SIGNATURE_LEN_RANGE, "the signature has %zu bytes, but signatures of "
                                            "this key have %zu, without DER encoding",
                                            signature_size, operation->signature_size));
  }

  struct work work;
  operation_take(session, CKF_VERIFY, &work);
  CK_RV result = operation_feed(&work.operation, data, size);
  if (result == CKR_OK) result = request_verdict(&work, signature);
  work.operation.stage = STAGE_NONE;
  return operation_give_back(&work, result);
}

CK_RV C_Verify(CK_SESSION_HANDLE handle, CK_BYTE_PTR data, CK_ULONG size, CK_BYTE_PTR signature, CK_ULONG signature_size)
{
  return finish(handle, true, data, size, signature, signature_size);
}

CK_RV C_VerifyUpdate(CK_SESSION_HANDLE handle, CK_BYTE_PTR part, CK_ULONG size)
{
  return operation_update(handle, CKF_VERIFY, part, size);
}

CK_RV C_VerifyFinal(CK_SESSION_HANDLE handle, CK_BYTE_PTR signature, CK_ULONG signature_size)
{
  return finish(handle, false, NULL, 0, signature, signature_size);
}
