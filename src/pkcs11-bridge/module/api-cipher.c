/* Encryption in the daemon, and decryption through the nodes: PKCS#11 v2.40 sections 5.8 and 5.9. RSA operations
 * are single-part. */
#include <string.h>

#include "login.h"
#include "operation.h"

enum { BODY_MAX = CONFIG_LABEL_MAX + PUBLIC_KEY_MAX + MODULUS_MAX + OAEP_LABEL_MAX + 64 };

/* The maximum plaintext length in bytes. */
static size_t message_max(const struct operation *operation)
{
  return operation->signature_size - mechanism_overhead(&operation->mechanism);
}

static void write_encryption(struct writer *body, const struct mechanism *mechanism, const uint8_t *data, size_t size)
{
  write_u32(body, (uint32_t)mechanism->type);
  write_u8(body, (uint8_t)mechanism->hash);
  write_u8(body, (uint8_t)mechanism->mask);
  write_bytes(body, mechanism->label, mechanism->label_size);
  write_bytes(body, data, size);
}

/* Returns CKR_BUFFER_TOO_SMALL, with the required size, if the result does not fit. */
static CK_RV take_answer(struct reader *body, uint8_t *out, CK_ULONG *out_size)
{
  struct bytes answer = read_bytes(body);
  if (!reader_done(body) || answer.size > MODULUS_MAX) return rpc_malformed();
  bool fits = answer.size <= *out_size;
  *out_size = answer.size;
  if (fits && answer.size > 0) memcpy(out, answer.data, answer.size);
  return fits ? CKR_OK : ANSWER(CKR_BUFFER_TOO_SMALL);
}

static CK_RV request(const struct work *work, const uint8_t *data, size_t size, uint8_t *out, CK_ULONG *out_size)
{
  const struct operation *operation = &work->operation;
  uint8_t buffer[BODY_MAX];
  struct writer body = writer_over(buffer, sizeof buffer);
  bool decrypts = work->purpose == CKF_DECRYPT;
  if (decrypts) {
    write_text(&body, work->target.label);
    write_u64(&body, operation->key);
  } else {
    write_fixed(&body, operation->public_key, operation->public_key_size);
  }
  write_encryption(&body, &operation->mechanism, data, size);
  struct call call = {.op = decrypts ? OP_DECRYPT : OP_ENCRYPT, .body = &body, .deadline = work->target.deadline};
  struct reply reply = {0};
  CK_RV result = decrypts ? call_as_user(&work->target, &call, &reply) : rpc_call(work->target.generation, &call, &reply);
  if (result == CKR_OK) result = take_answer(&reply.body, out, out_size);
  reply_free(&reply); /* wiped: it may hold a plaintext */
  explicit_bzero(buffer, sizeof buffer);
  return result;
}

static CK_RV check_input(const struct operation *operation, CK_FLAGS purpose, size_t size)
{
  if (purpose == CKF_DECRYPT) {
    if (size == operation->signature_size) return CKR_OK;
    return REFUSE(CKR_ENCRYPTED_DATA_LEN_RANGE, "the ciphertext has %zu bytes, but ciphertexts for this key have %zu", size,
                  operation->signature_size);
  }
  if (size <= message_max(operation)) return CKR_OK;
  return REFUSE(CKR_DATA_LEN_RANGE, "the plaintext has %zu bytes, but this key and padding encrypt at most %zu", size,
                message_max(operation));
}

/* A plaintext's length is known only after decryption. If the buffer is too small, the application's next call
 * decrypts again, so that the module never retains a plaintext. */
static CK_RV convert(CK_SESSION_HANDLE handle, CK_FLAGS purpose, const uint8_t *data, size_t size, uint8_t *out,
                     CK_ULONG *out_size)
{
  struct session *session;
  struct operation *operation;
  TRY(operation_enter(handle, purpose, true, &session, &operation));
  bool bad = out_size == NULL || (data == NULL && size > 0);
  CK_RV result = bad ? null_argument("the data or the output length") : check_input(operation, purpose, size);
  if (result != CKR_OK) return operation_fail(operation, result);
  CK_ULONG most = purpose == CKF_DECRYPT ? message_max(operation) : operation->signature_size;
  if (out == NULL || (purpose == CKF_ENCRYPT && *out_size < most)) {
    *out_size = most;
    return module_leave_with(out == NULL ? CKR_OK : ANSWER(CKR_BUFFER_TOO_SMALL));
  }

  struct work work;
  operation_take(session, purpose, &work);
  result = request(&work, data, size, out, out_size);
  work.operation.stage = result == CKR_BUFFER_TOO_SMALL ? STAGE_READY : STAGE_NONE;
  return operation_give_back(&work, result);
}

CK_RV C_EncryptInit(CK_SESSION_HANDLE handle, CK_MECHANISM_PTR mechanism, CK_OBJECT_HANDLE key)
{
  return operation_start(handle, mechanism, key, CKF_ENCRYPT);
}

CK_RV C_Encrypt(CK_SESSION_HANDLE handle, CK_BYTE_PTR data, CK_ULONG size, CK_BYTE_PTR out, CK_ULONG_PTR out_size)
{
  return convert(handle, CKF_ENCRYPT, data, size, out, out_size);
}

CK_RV C_DecryptInit(CK_SESSION_HANDLE handle, CK_MECHANISM_PTR mechanism, CK_OBJECT_HANDLE key)
{
  return operation_start(handle, mechanism, key, CKF_DECRYPT);
}

CK_RV C_Decrypt(CK_SESSION_HANDLE handle, CK_BYTE_PTR data, CK_ULONG size, CK_BYTE_PTR out, CK_ULONG_PTR out_size)
{
  return convert(handle, CKF_DECRYPT, data, size, out, out_size);
}

/* RSA has no multi-part operations (v2.40 mechanisms, table 1), so this ends the operation. */
static CK_RV refuse_multi_part(CK_SESSION_HANDLE handle, CK_FLAGS purpose)
{
  struct session *session;
  struct operation *operation;
  TRY(operation_enter(handle, purpose, false, &session, &operation));
  return operation_fail(operation, REFUSE(CKR_FUNCTION_NOT_SUPPORTED,
                                          "RSA takes its data in one part: use C_Encrypt or C_Decrypt"));
}

CK_RV C_EncryptUpdate(CK_SESSION_HANDLE h, CK_BYTE *, CK_ULONG, CK_BYTE *, CK_ULONG *) { return refuse_multi_part(h, CKF_ENCRYPT); }
CK_RV C_EncryptFinal(CK_SESSION_HANDLE h, CK_BYTE *, CK_ULONG *) { return refuse_multi_part(h, CKF_ENCRYPT); }
CK_RV C_DecryptUpdate(CK_SESSION_HANDLE h, CK_BYTE *, CK_ULONG, CK_BYTE *, CK_ULONG *) { return refuse_multi_part(h, CKF_DECRYPT); }
CK_RV C_DecryptFinal(CK_SESSION_HANDLE h, CK_BYTE *, CK_ULONG *) { return refuse_multi_part(h, CKF_DECRYPT); }
