/* Session management: PKCS#11 v2.40 section 5.6. Only ending a login or session keys involves the daemon. */
#include "clock.h"
#include "keys.h"
#include "login.h"

enum { END_MS = 1000 };

CK_RV C_OpenSession(CK_SLOT_ID slot, CK_FLAGS flags, CK_VOID_PTR, CK_NOTIFY,
                    CK_SESSION_HANDLE_PTR handle)
{
  CK_RV result = module_enter_slot(slot);
  if (result != CKR_OK) return result;
  if (handle == NULL) return module_leave_with(null_argument("the new handle"));
  if ((flags & CKF_SERIAL_SESSION) == 0) {
    return module_leave_with(REFUSE(CKR_SESSION_PARALLEL_NOT_SUPPORTED, "the flags must include CKF_SERIAL_SESSION"));
  }
  bool is_officer = module.tokens[slot].code_size > 0;
  if (is_officer && (flags & CKF_RW_SESSION) == 0) {
    return module_leave_with(REFUSE(CKR_SESSION_READ_WRITE_SO_EXISTS,
                                    "the security officer is logged in, so the flags must include CKF_RW_SESSION"));
  }
  struct session *session = session_open(slot, (flags & CKF_RW_SESSION) != 0, &result);
  if (session != NULL) *handle = session->handle;
  return module_leave_with(result);
}

/* Asks the daemon to destroy the session's keys. If that fails, it does so when the application disconnects. */
static void send_end_session(const struct target *target, CK_SESSION_HANDLE session)
{
  uint8_t buffer[CONFIG_LABEL_MAX + 16];
  struct writer body = writer_over(buffer, sizeof buffer);
  write_text(&body, target->label);
  write_u64(&body, session);
  struct call call = {.op = OP_END_SESSION, .body = &body, .deadline = clock_now() + END_MS, .once = true};
  struct reply reply;
  (void)call_as_user(target, &call, &reply);
  reply_free(&reply);
  keys_outdated(target);
}

/* Frees the session. Closing a slot's last session ends the login; returns whether that happened. */
static bool close_one(struct session *session)
{
  CK_SLOT_ID slot = session->slot;
  token_drop_owned(&module.tokens[slot], session->handle);
  session_close(session);
  if (session_first(slot) != NULL) return false;
  bool ends_login = module.tokens[slot].logged_in;
  module_forget_login(slot);
  return ends_login;
}

/* Releases the lock, and notifies the daemon if the login has ended. */
static CK_RV leave_after_close(CK_SLOT_ID slot, bool ended_login)
{
  struct target target = module_target(slot);
  module_leave();
  if (ended_login) send_logout(&target);
  return CKR_OK;
}

CK_RV C_CloseSession(CK_SESSION_HANDLE handle)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  CK_SLOT_ID slot = session->slot;
  bool has_keys = session->has_keys;
  bool ended_login = close_one(session);
  struct target target = module_target(slot);
  CK_RV result = leave_after_close(slot, ended_login);
  /* A logout already destroys all session keys. */
  if (has_keys && !ended_login) send_end_session(&target, handle);
  return result;
}

CK_RV C_CloseAllSessions(CK_SLOT_ID slot)
{
  TRY(module_enter_slot(slot));
  bool ended_login = false;
  for (struct session *each; (each = session_first(slot)) != NULL;) ended_login = close_one(each);
  return leave_after_close(slot, ended_login);
}

CK_RV C_GetSessionInfo(CK_SESSION_HANDLE handle, CK_SESSION_INFO_PTR info)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  if (info == NULL) return module_leave_with(null_argument("the info"));
  bool user = module.tokens[session->slot].logged_in;
  *info = (CK_SESSION_INFO){.slotID = session->slot, .flags = CKF_SERIAL_SESSION};
  if (session->writable) info->flags |= CKF_RW_SESSION;
  if (module.tokens[session->slot].code_size > 0) info->state = CKS_RW_SO_FUNCTIONS;
  else if (session->writable) info->state = user ? CKS_RW_USER_FUNCTIONS : CKS_RW_PUBLIC_SESSION;
  else info->state = user ? CKS_RO_USER_FUNCTIONS : CKS_RO_PUBLIC_SESSION;
  return module_leave_with(CKR_OK);
}
