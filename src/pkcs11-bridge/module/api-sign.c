/* Signing: PKCS#11 v2.40 section 5.11. Init and length queries are local. Each signature is one daemon call. */
#include <stdlib.h>
#include <string.h>

#include "login.h"
#include "operation.h"

CK_RV C_SignInit(CK_SESSION_HANDLE handle, CK_MECHANISM_PTR mechanism, CK_OBJECT_HANDLE key)
{
  return operation_start(handle, mechanism, key, CKF_SIGN);
}

static CK_RV request_signature(struct work *work, uint8_t *signature)
{
  struct operation *operation = &work->operation;
  TRY(operation_end_input(operation));
  size_t capacity = 2 + CONFIG_LABEL_MAX + 8 + operation_encoded_max(operation);
  uint8_t *buffer = malloc(capacity);
  if (buffer == NULL) return out_of_memory();
  struct writer body = writer_over(buffer, capacity);
  write_text(&body, work->target.label);
  write_u64(&body, operation->key);
  operation_write(operation, &body);
  struct call call = {.op = OP_SIGN, .body = &body, .deadline = work->target.deadline};
  struct reply reply;
  CK_RV result = call_as_user(&work->target, &call, &reply);
  if (result == CKR_OK) {
    struct bytes bytes = read_bytes(&reply.body);
    if (!reader_done(&reply.body) || bytes.size != operation->signature_size) result = rpc_malformed();
    else memcpy(signature, bytes.data, bytes.size);
  }
  reply_free(&reply);
  free(buffer);
  return result;
}

/* Implements C_Sign and C_SignFinal. Ends the operation, unless it only returns the length. */
static CK_RV finish(CK_SESSION_HANDLE handle, bool whole, const uint8_t *data, size_t size, CK_BYTE_PTR signature,
                    CK_ULONG_PTR signature_size)
{
  struct session *session;
  struct operation *operation;
  TRY(operation_enter(handle, CKF_SIGN, whole, &session, &operation));
  if (signature_size == NULL || (data == NULL && size > 0)) {
    return operation_fail(operation, null_argument("the data or the signature length"));
  }
  bool fits = signature != NULL && *signature_size >= operation->signature_size;
  *signature_size = operation->signature_size;
  if (!fits) return module_leave_with(signature == NULL ? CKR_OK : ANSWER(CKR_BUFFER_TOO_SMALL));

  struct work work;
  operation_take(session, CKF_SIGN, &work);
  CK_RV result = operation_feed(&work.operation, data, size);
  if (result == CKR_OK) result = request_signature(&work, signature);
  work.operation.stage = STAGE_NONE;
  return operation_give_back(&work, result);
}

CK_RV C_Sign(CK_SESSION_HANDLE handle, CK_BYTE_PTR data, CK_ULONG size, CK_BYTE_PTR signature, CK_ULONG_PTR signature_size)
{
  return finish(handle, true, data, size, signature, signature_size);
}

CK_RV C_SignUpdate(CK_SESSION_HANDLE handle, CK_BYTE_PTR part, CK_ULONG size)
{
  return operation_update(handle, CKF_SIGN, part, size);
}

CK_RV C_SignFinal(CK_SESSION_HANDLE handle, CK_BYTE_PTR signature, CK_ULONG_PTR signature_size)
{
  return finish(handle, false, NULL, 0, signature, signature_size);
}
