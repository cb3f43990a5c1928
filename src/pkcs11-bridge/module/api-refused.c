/* Functions that this token refuses. No mechanism wraps, derives or generates a secret key, private keys cannot
 * be exported, and the operator defines the tokens. */
#include "unsupported.h"

static CK_RV not_started(CK_SESSION_HANDLE handle)
{
  TRY(module_check_session(handle));
  return REFUSE(CKR_OPERATION_NOT_INITIALIZED, "no mechanism supports recovery: use C_Sign and C_Verify");
}

static CK_RV not_supported(CK_SESSION_HANDLE handle)
{
  TRY(module_check_session(handle));
  return REFUSE(CKR_FUNCTION_NOT_SUPPORTED, "operations cannot be saved or combined: run each by itself");
}

/* For purposes that no mechanism supports. */
static CK_RV refuse(CK_SESSION_HANDLE handle, const CK_MECHANISM *mechanism, CK_FLAGS purpose)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  struct target target = module_target(session->slot);
  module_leave();
  if (mechanism == NULL) return null_argument("the mechanism");
  return unsupported_mechanism(&target, mechanism->mechanism, purpose, NULL);
}

/* The operator defines tokens in cluster.toml. */
CK_RV C_InitToken(CK_SLOT_ID slot, CK_UTF8CHAR_PTR pin, CK_ULONG pin_size, CK_UTF8CHAR_PTR label)
{
  TRY(module_enter_slot(slot));
  if (label == NULL || (pin == NULL && pin_size > 0)) return module_leave_with(null_argument("the label or the PIN"));
  bool has_session = session_first(slot) != NULL;
  return module_leave_with(REFUSE(has_session ? CKR_SESSION_EXISTS : CKR_TOKEN_WRITE_PROTECTED,
                                  "tokens are defined in cluster.toml, and need no initialization"));
}

/* Private keys are never extractable, and the token has no secret keys. */
CK_RV C_WrapKey(CK_SESSION_HANDLE handle, CK_MECHANISM_PTR mechanism, CK_OBJECT_HANDLE wrapping, CK_OBJECT_HANDLE key,
                CK_BYTE_PTR, CK_ULONG_PTR size)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  if (mechanism == NULL || size == NULL) return module_leave_with(null_argument("the mechanism or the length"));
  const struct token *token = &module.tokens[session->slot];
  const struct object *with = token_find(token, wrapping), *what = token_find(token, key);
  return module_leave_with(REFUSE(what == NULL || !token_is_visible(token, what)   ? CKR_KEY_HANDLE_INVALID
                                  : with == NULL || !token_is_visible(token, with) ? CKR_WRAPPING_KEY_HANDLE_INVALID
                                  : object_is(what, CKA_SENSITIVE)            ? CKR_KEY_UNEXTRACTABLE
                                                                              : CKR_KEY_NOT_WRAPPABLE,
                                  "this token wraps no keys: to back up a private key, see thsm backup --help"));
}

/* Slot events never occur. Blocking forever would conform to the standard, but be useless. */
CK_RV C_WaitForSlotEvent(CK_FLAGS flags, CK_SLOT_ID_PTR slot, CK_VOID_PTR reserved)
{
  TRY(module_enter());
  if (slot == NULL || reserved != NULL) return module_leave_with(null_argument("the slot, or something else for pReserved"));
  if ((flags & CKF_DONT_BLOCK) != 0) return module_leave_with(ANSWER(CKR_NO_EVENT));
  return module_leave_with(REFUSE(CKR_FUNCTION_NOT_SUPPORTED, "tokens are never inserted or removed, so the call would "
                                  "wait forever: set CKF_DONT_BLOCK"));
}

CK_RV C_UnwrapKey(CK_SESSION_HANDLE h, CK_MECHANISM *b, CK_OBJECT_HANDLE, CK_BYTE *, CK_ULONG, CK_ATTRIBUTE *, CK_ULONG, CK_OBJECT_HANDLE *) { return refuse(h, b, CKF_UNWRAP); }
CK_RV C_DeriveKey(CK_SESSION_HANDLE h, CK_MECHANISM *b, CK_OBJECT_HANDLE, CK_ATTRIBUTE *, CK_ULONG, CK_OBJECT_HANDLE *) { return refuse(h, b, CKF_DERIVE); }
CK_RV C_GenerateKey(CK_SESSION_HANDLE h, CK_MECHANISM *b, CK_ATTRIBUTE *, CK_ULONG, CK_OBJECT_HANDLE *) { return refuse(h, b, CKF_GENERATE); }
CK_RV C_SignRecoverInit(CK_SESSION_HANDLE h, CK_MECHANISM *b, CK_OBJECT_HANDLE) { return refuse(h, b, CKF_SIGN_RECOVER); }
CK_RV C_SignRecover(CK_SESSION_HANDLE h, CK_BYTE *, CK_ULONG, CK_BYTE *, CK_ULONG *) { return not_started(h); }
CK_RV C_VerifyRecoverInit(CK_SESSION_HANDLE h, CK_MECHANISM *b, CK_OBJECT_HANDLE) { return refuse(h, b, CKF_VERIFY_RECOVER); }
CK_RV C_VerifyRecover(CK_SESSION_HANDLE h, CK_BYTE *, CK_ULONG, CK_BYTE *, CK_ULONG *) { return not_started(h); }
CK_RV C_GetOperationState(CK_SESSION_HANDLE h, CK_BYTE *, CK_ULONG *) { return not_supported(h); }
CK_RV C_SetOperationState(CK_SESSION_HANDLE h, CK_BYTE *, CK_ULONG, CK_OBJECT_HANDLE, CK_OBJECT_HANDLE) { return not_supported(h); }
CK_RV C_DigestEncryptUpdate(CK_SESSION_HANDLE h, CK_BYTE *, CK_ULONG, CK_BYTE *, CK_ULONG *) { return not_supported(h); }
CK_RV C_DecryptDigestUpdate(CK_SESSION_HANDLE h, CK_BYTE *, CK_ULONG, CK_BYTE *, CK_ULONG *) { return not_supported(h); }
CK_RV C_SignEncryptUpdate(CK_SESSION_HANDLE h, CK_BYTE *, CK_ULONG, CK_BYTE *, CK_ULONG *) { return not_supported(h); }
CK_RV C_DecryptVerifyUpdate(CK_SESSION_HANDLE h, CK_BYTE *, CK_ULONG, CK_BYTE *, CK_ULONG *) { return not_supported(h); }
