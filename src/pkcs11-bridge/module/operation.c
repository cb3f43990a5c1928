#include "operation.h"

#include <stdlib.h>
#include <string.h>

#include "enter.h"
#include "names.h"
#include "unsupported.h"

/* The longest digest. A shorter salt that does not fit is blamed on the key. */
enum { SHORT_SALT_MAX = 64 };
/* In place of a salt length: the length follows in two bytes. */
enum { LONG_SALT = 255 };

static CK_ATTRIBUTE_TYPE permission_for(CK_FLAGS purpose)
{
  switch (purpose) {
  case CKF_SIGN: return CKA_SIGN;
  case CKF_VERIFY: return CKA_VERIFY;
  case CKF_ENCRYPT: return CKA_ENCRYPT;
  default: return CKA_DECRYPT;
  }
}

static struct operation *operation_of(struct session *session, CK_FLAGS purpose)
{
  switch (purpose) {
  case CKF_SIGN: return &session->sign;
  case CKF_VERIFY: return &session->verify;
  case CKF_ENCRYPT: return &session->encrypt;
  case CKF_DECRYPT: return &session->decrypt;
  default: return &session->digest;
  }
}

/* Reads CKA_ALLOWED_MECHANISMS, which the nodes enforce. Returns false for a local key, which has none. */
static bool read_policy(const struct object *key, struct mechanism_list *allowed)
{
  struct attribute found;
  if (key == NULL || !object_find(key, CKA_ALLOWED_MECHANISMS, &found)) return false;
  allowed->count = found.size / sizeof allowed->types[0];
  if (allowed->count > MECHANISMS_MAX) allowed->count = MECHANISMS_MAX;
  memcpy(allowed->types, found.value, allowed->count * sizeof allowed->types[0]);
  return true;
}

static bool has(const struct mechanism_list *list, CK_MECHANISM_TYPE type)
{
  for (size_t i = 0; i < list->count; i++) {
    if (list->types[i] == type) return true;
  }
  return false;
}

/* Only a key with signing limits or a guard allows no digest mechanism: its nodes must see what they sign. */
static bool needs_preimage(const struct mechanism_list *policy)
{
  return policy != NULL && !has(policy, CKM_RSA_PKCS) && !has(policy, CKM_RSA_PKCS_PSS) && !has(policy, CKM_ECDSA);
}

static bool take_rsa_key(struct operation *operation, const struct object *key)
{
  struct attribute modulus, exponent;
  if (!object_find(key, CKA_MODULUS, &modulus) || !object_find(key, CKA_PUBLIC_EXPONENT, &exponent)) return false;
  bool good = modulus.kind == KIND_BYTES && modulus.size >= 1 && modulus.size <= MODULUS_MAX &&
              exponent.kind == KIND_BYTES && exponent.size >= 1 && exponent.size <= EXPONENT_MAX;
  if (!good) return false;
  struct writer writer = writer_over(operation->public_key, sizeof operation->public_key);
  write_bytes(&writer, modulus.value, modulus.size);
  write_bytes(&writer, exponent.value, exponent.size);
  operation->public_key_size = writer.size;
  operation->signature_size = modulus.size;
  return true;
}

static bool take_point(struct operation *operation, const struct object *key)
{
  struct attribute params, value;
  if (!object_find(key, CKA_EC_PARAMS, &params) || !object_find(key, CKA_EC_POINT, &value)) return false;
  if (params.kind != KIND_BYTES || value.kind != KIND_BYTES) return false;
  enum curve curve = curve_named(params.value, params.size);
  struct bytes point = curve_point(curve, value.value, value.size);
  if (!curve_suits(curve, operation->mechanism.key_type) || point.data == NULL) return false;
  struct writer writer = writer_over(operation->public_key, sizeof operation->public_key);
  write_u8(&writer, (uint8_t)curve);
  write_bytes(&writer, point.data, point.size);
  operation->public_key_size = writer.size;
  operation->signature_size = curve_signature_size(curve);
  return true;
}

/* False for a key of another kind than the mechanism's. */
static bool take_public_key(struct operation *operation, const struct object *key)
{
  return operation->mechanism.key_type == CKK_RSA ? take_rsa_key(operation, key) : take_point(operation, key);
}

static CK_RV operation_active(void)
{
  return REFUSE(CKR_OPERATION_ACTIVE,
                "the session already has an operation of this kind: finish it, and give each thread its own session");
}

static CK_RV not_permitted(const struct object *key, CK_FLAGS purpose)
{
  if (purpose == CKF_DECRYPT && object_is(key, CKA_SIGN)) {
    return REFUSE(CKR_KEY_FUNCTION_NOT_PERMITTED, "the key signs, and a key has only one purpose: generate an RSA key "
                  "with CKA_DECRYPT and without CKA_SIGN (pkcs11-tool --usage-decrypt, or thsm key generate --decrypt)");
  }
  return REFUSE(CKR_KEY_FUNCTION_NOT_PERMITTED, "the key does not have %s = TRUE: private keys sign or decrypt, public "
                "keys verify or encrypt, and a pair has only one purpose", attribute_name(permission_for(purpose)).text);
}

static CK_RV check_padding_fits(const struct operation *operation)
{
  const struct mechanism *mechanism = &operation->mechanism;
  size_t size = operation->signature_size, used = hash_size(mechanism->hash) + 2;
  size_t salt_max = size > used ? size - used : 0;
  if (mechanism->salt > SHORT_SALT_MAX && mechanism->salt > salt_max) {
    return REFUSE(CKR_MECHANISM_PARAM_INVALID, "the PSS salt has %lu bytes, but this key and hash allow at most %zu",
                  mechanism->salt, salt_max);
  }
  if (mechanism_overhead(mechanism) <= size) return CKR_OK;
  return REFUSE(CKR_KEY_SIZE_RANGE,
                "the padding needs %zu bytes, but the key's modulus has %zu: use a shorter hash or salt, or a larger key",
                mechanism_overhead(mechanism), size);
}

/* Rejects early what the nodes would refuse. `policy` is the key's, or NULL. Needs the lock. */
static CK_RV init(struct operation *operation, const struct token *token, const CK_MECHANISM *mechanism,
                  const struct object *key, const struct mechanism_list *policy, CK_FLAGS purpose)
{
  if (operation->stage != STAGE_NONE) return operation_active();
  struct mechanism parsed = {0};
  TRY(mechanism_parse(&parsed, mechanism, purpose));
  if (key == NULL) return REFUSE(CKR_KEY_HANDLE_INVALID, "the key does not exist, or was destroyed: search for it again");
  if (!token_is_visible(token, key)) return needs_login();
  if (!object_is(key, permission_for(purpose))) return not_permitted(key, purpose);
  struct operation begun = {.stage = STAGE_NONE, .mechanism = parsed, .key = key->handle};
  if (!take_public_key(&begun, key)) {
    return REFUSE(CKR_KEY_TYPE_INCONSISTENT, "%s needs %s key, but this key has another type",
                  mechanism_name(parsed.type).text, parsed.key_type == CKK_RSA ? "an RSA" : parsed.key_type == CKK_EC ? "an ECDSA" : "an Ed25519");
  }
  if (policy != NULL && !has(policy, parsed.type)) return mechanism_refused(parsed.type, purpose, policy);
  /* CKM_RSA_PKCS_PSS names the hash in its parameter. The policy's hashes do not restrict verification. */
  if (policy != NULL && purpose == CKF_SIGN && !has(policy, mechanism_with_hash(&parsed))) {
    return REFUSE(CKR_MECHANISM_PARAM_INVALID,
                  "the key's policy does not allow the hash of %s: thsm key show lists the hashes that it allows",
                  mechanism_name(mechanism_with_hash(&parsed)).text);
  }
  TRY(check_padding_fits(&begun));
  begun.sends_preimage = purpose == CKF_SIGN && parsed.hashes && needs_preimage(policy);
  *operation = begun;
  if (parsed.hashes) hash_start(&operation->hash, parsed.hash);
  operation->stage = STAGE_READY;
  return CKR_OK;
}

CK_RV operation_start(CK_SESSION_HANDLE handle, const CK_MECHANISM *mechanism, CK_OBJECT_HANDLE key, CK_FLAGS purpose)
{
  TRY(module_check_session(handle));
  if (mechanism == NULL) return null_argument("the mechanism");
  struct entered entered;
  TRY(enter_with(handle, key, &entered));
  const struct token *token = &module.tokens[entered.target.slot];
  struct mechanism_list allowed;
  const struct mechanism_list *policy = read_policy(entered.object, &allowed) ? &allowed : NULL;
  CK_RV result = init(operation_of(entered.session, purpose), token, mechanism, entered.object, policy, purpose);
  module_leave();
  if (result != CKR_MECHANISM_INVALID) return result;
  bool is_ours = mechanism_serves(mechanism->mechanism, purpose);
  return unsupported_mechanism(&entered.target, mechanism->mechanism, purpose, is_ours ? policy : NULL);
}

CK_RV operation_start_digest(CK_SESSION_HANDLE handle, const CK_MECHANISM *mechanism)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  if (mechanism == NULL) return module_leave_with(null_argument("the mechanism"));
  struct operation *operation = &session->digest;
  if (operation->stage != STAGE_NONE) return module_leave_with(operation_active());
  struct mechanism parsed;
  CK_RV result = mechanism_parse(&parsed, mechanism, CKF_DIGEST);
  if (result != CKR_OK) {
    struct target target = module_target(session->slot);
    module_leave();
    return unsupported_mechanism(&target, mechanism->mechanism, CKF_DIGEST, NULL);
  }
  *operation = (struct operation){.stage = STAGE_READY, .mechanism = parsed};
  hash_start(&operation->hash, parsed.hash);
  return module_leave_with(CKR_OK);
}

CK_RV operation_enter(CK_SESSION_HANDLE handle, CK_FLAGS purpose, bool whole, struct session **session,
                      struct operation **operation)
{
  TRY(module_enter_session(handle, session));
  *operation = operation_of(*session, purpose);
  enum stage stage = (*operation)->stage;
  if (stage == STAGE_NONE) {
    return module_leave_with(REFUSE(CKR_OPERATION_NOT_INITIALIZED,
                                    "the session has no such operation: call its Init function, also after an error"));
  }
  /* Another thread is using the operation, so this failure must not end it. */
  if (stage == STAGE_TAKEN) return module_leave_with(operation_active());
  if (!whole || stage != STAGE_UPDATED) return CKR_OK;
  return operation_fail(*operation, REFUSE(CKR_OPERATION_ACTIVE,
                                           "the operation has received data in parts: finish it with its Final function"));
}

static void end(struct operation *operation)
{
  free(operation->message);
  operation->message = NULL;
  operation->message_size = 0;
  operation->stage = STAGE_NONE;
}

CK_RV operation_fail(struct operation *operation, CK_RV result)
{
  end(operation);
  return module_leave_with(result);
}

void operation_take(struct session *session, CK_FLAGS purpose, struct work *work)
{
  struct operation *operation = operation_of(session, purpose);
  work->operation = *operation;
  work->session = session->handle;
  work->purpose = purpose;
  work->target = module_target(session->slot);
  /* The copy now owns the message. A thread that closes the session meanwhile must not free it. */
  operation->message = NULL;
  operation->stage = STAGE_TAKEN;
  module_leave();
}

CK_RV operation_give_back(struct work *work, CK_RV result)
{
  if (work->operation.stage == STAGE_NONE) end(&work->operation);
  CK_RV entered = module_enter_again(work->target.generation);
  struct session *session = entered == CKR_OK ? session_find(work->session) : NULL;
  if (session != NULL) *operation_of(session, work->purpose) = work->operation;
  else end(&work->operation);
  return entered == CKR_OK ? module_leave_with(result) : entered;
}

static CK_RV keep_message(struct operation *operation, const uint8_t *data, size_t size)
{
  size_t max = MESSAGE_MAX;
  if (size > max || operation->message_size > max - size) {
    return REFUSE(CKR_DATA_LEN_RANGE, "the message is too long: it has at least %zu bytes, but %s sign at most %zu. Make "
                  "the RRset or document smaller, or use a P-256 or RSA key without limits", operation->message_size + size,
                  operation->sends_preimage ? "keys with limits" : "Ed25519 keys", max);
  }
  if (size == 0) return CKR_OK;
  uint8_t *longer = realloc(operation->message, operation->message_size + size);
  if (longer == NULL) return out_of_memory();
  memcpy(longer + operation->message_size, data, size);
  operation->message = longer;
  operation->message_size += size;
  return CKR_OK;
}

static CK_RV data_too_long(const struct operation *operation, size_t size)
{
  size_t max = operation->signature_size - mechanism_overhead(&operation->mechanism);
  if (operation->mechanism.hash != HASH_NONE) max = hash_size(operation->mechanism.hash);
  return REFUSE(CKR_DATA_LEN_RANGE, "the data has at least %zu bytes, but this mechanism and key take at most %zu: pass "
                "a digest, or use a mechanism that hashes", size, max);
}

CK_RV operation_feed(struct operation *operation, const uint8_t *data, size_t size)
{
  if (operation->mechanism.hashes) {
    hash_update(&operation->hash, data, size);
    return operation->sends_preimage ? keep_message(operation, data, size) : CKR_OK;
  }
  if (operation->mechanism.type == CKM_EDDSA) return keep_message(operation, data, size);
  if (size > sizeof operation->data - operation->data_size) return data_too_long(operation, operation->data_size + size);
  if (size > 0) memcpy(operation->data + operation->data_size, data, size);
  operation->data_size += size;
  return CKR_OK;
}

CK_RV operation_update(CK_SESSION_HANDLE handle, CK_FLAGS purpose, const uint8_t *part, size_t size)
{
  struct session *session;
  struct operation *operation;
  TRY(operation_enter(handle, purpose, false, &session, &operation));
  if (part == NULL && size > 0) return operation_fail(operation, null_argument("the data"));
  /* Long documents are hashed outside the lock. */
  struct work work;
  operation_take(session, purpose, &work);
  CK_RV result = operation_feed(&work.operation, part, size);
  work.operation.stage = result == CKR_OK ? STAGE_UPDATED : STAGE_NONE;
  return operation_give_back(&work, result);
}

CK_RV operation_end_input(struct operation *operation)
{
  enum hash_kind hash = operation->mechanism.hash;
  if (operation->mechanism.hashes) {
    hash_finish(&operation->hash, operation->data);
    operation->data_size = hash_size(hash);
    return CKR_OK;
  }
  size_t size = operation->data_size;
  if (hash == HASH_NONE) {
    bool fits = size + mechanism_overhead(&operation->mechanism) <= operation->signature_size;
    return fits ? CKR_OK : data_too_long(operation, size);
  }
  if (size == hash_size(hash)) return CKR_OK;
  return REFUSE(CKR_DATA_LEN_RANGE, "the digest has %zu bytes, but the hash in the PSS parameter has %zu",
                size, hash_size(hash));
}

void operation_write(const struct operation *operation, struct writer *body)
{
  write_u32(body, (uint32_t)operation->mechanism.type);
  write_u8(body, (uint8_t)operation->mechanism.hash);
  if (operation->mechanism.salt >= LONG_SALT) {
    write_u8(body, LONG_SALT);
    write_u16(body, (uint16_t)operation->mechanism.salt);
  } else {
    write_u8(body, (uint8_t)operation->mechanism.salt);
  }
  bool has_message = operation->message != NULL;
  if (!has_message || operation->sends_preimage) write_bytes(body, operation->data, operation->data_size);
  if (has_message) write_bytes(body, operation->message, operation->message_size);
}

size_t operation_encoded_max(const struct operation *operation)
{
  return 12 + operation->data_size + operation->message_size;
}
