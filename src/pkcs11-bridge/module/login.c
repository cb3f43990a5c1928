#include "login.h"

#include <string.h>

#include "clock.h"
#include "pool.h"
#include "secret.h"

enum { LOGOUT_MS = 1000 };
/* The delay between resumptions grows (0, 20, 40, …), in case the daemon keeps crashing or losing the login. */
enum { RESUME_STEP_MS = 20, RESUME_DELAY_MAX_MS = 500 };

/* Ends the login with this stale ticket. A newer login by another thread has a different ticket, and stays. */
static CK_RV end_stale_login(const struct target *target, const uint8_t *ticket)
{
  TRY(module_enter_again(target->generation));
  if (!module.tokens[target->slot].logged_in) return module_leave_with(needs_login());
  if (memcmp(secret_ticket(target->slot), ticket, TICKET_SIZE) != 0) return module_leave_with(CKR_OK);
  module_forget_login(target->slot);
  module_leave();
  return REFUSE(CKR_USER_NOT_LOGGED_IN, "the login is no longer valid (the PIN was changed): log in again");
}

/* This thread's RESUME may have undone another thread's C_Logout. The logout must prevail. */
static CK_RV check_still_logged_in(const struct target *target)
{
  TRY(module_enter_again(target->generation));
  bool logged_in = module.tokens[target->slot].logged_in;
  module_leave();
  if (logged_in) return CKR_OK;
  send_logout(target);
  return needs_login();
}

static CK_RV resume(const struct target *target, int64_t deadline)
{
  uint8_t buffer[4 + CONFIG_LABEL_MAX + TICKET_SIZE];
  struct writer body = writer_over(buffer, sizeof buffer);
  TRY(module_enter_again(target->generation));
  bool logged_in = module.tokens[target->slot].logged_in;
  write_text(&body, target->label);
  write_bytes(&body, secret_ticket(target->slot), TICKET_SIZE);
  module_leave();

  struct call call = {.op = OP_RESUME, .body = &body, .deadline = deadline};
  struct reply reply = {0};
  CK_RV result = logged_in ? rpc_call(target->generation, &call, &reply) : needs_login();
  reply_free(&reply);
  if (result == CKR_OK) result = check_still_logged_in(target);
  else if (result == CKR_PIN_INCORRECT) result = end_stale_login(target, buffer + body.size - TICKET_SIZE);
  explicit_bzero(buffer, sizeof buffer);
  return result;
}

CK_RV call_as_user(const struct target *target, struct call *call, struct reply *reply)
{
  bool resent = false;
  for (int delay = 0;; delay += delay < RESUME_DELAY_MAX_MS ? RESUME_STEP_MS : 0) {
    CK_RV result = rpc_call(target->generation, call, reply);
    call->resent = resent = resent || call->resent;
    if (result != CKR_USER_NOT_LOGGED_IN) return result;
    reply_free(reply);
    int64_t then = clock_now() + delay;
    if (then >= call->deadline) {
      return REFUSE(CKR_DEVICE_ERROR, "the daemon lost the login repeatedly until the timeout: see the log of thsm-pkcs11d");
    }
    clock_sleep(then);
    result = resume(target, call->deadline);
    if (result != CKR_OK) return result;
  }
}

void send_logout(const struct target *target)
{
  uint8_t buffer[2 + CONFIG_LABEL_MAX];
  struct writer body = writer_over(buffer, sizeof buffer);
  write_text(&body, target->label);
  struct call call = {.op = OP_LOGOUT, .body = &body, .deadline = target_within(target, LOGOUT_MS), .once = true};
  struct reply reply;
  CK_RV result = rpc_call(target->generation, &call, &reply);
  reply_free(&reply);
  /* If the request failed, close the sockets: the daemon ends a login when the last one closes. */
  if (result != CKR_OK) pool_close_idle();
}

/* Checks that the slot's state lets this user log in. Needs the lock. */
static CK_RV check_user(CK_SLOT_ID slot, CK_USER_TYPE user)
{
  bool is_user = module.tokens[slot].logged_in, is_officer = module.tokens[slot].code_size > 0;
  if (user == CKU_CONTEXT_SPECIFIC) {
    return REFUSE(CKR_OPERATION_NOT_INITIALIZED,
                  "no key on this token needs a CKU_CONTEXT_SPECIFIC login: log in as CKU_USER");
  }
  if (user != CKU_USER && user != CKU_SO) {
    return REFUSE(CKR_USER_TYPE_INVALID, "the user type is %lu, but must be CKU_USER or CKU_SO", user);
  }
  if (user == CKU_SO ? is_officer : is_user) return ANSWER(CKR_USER_ALREADY_LOGGED_IN);
  if (is_user || is_officer) {
    return REFUSE(CKR_USER_ANOTHER_ALREADY_LOGGED_IN,
                  "the user and the security officer cannot both be logged in: call C_Logout first");
  }
  CK_ULONG open, writable;
  session_count(slot, &open, &writable);
  if (user != CKU_SO || writable == open) return CKR_OK;
  return REFUSE(CKR_SESSION_READ_ONLY_EXISTS,
                "the security officer cannot log in while a read-only session is open: close it first");
}

static CK_RV session_closed(void)
{
  return REFUSE(CKR_SESSION_CLOSED, "another thread closed the session during the login");
}

/* Waits while another thread's PIN is checked. If that PIN is correct, this thread needs no check of its own.
 * After a wrong PIN, the next one is checked and counted as usual. `is_shared` tells whether the last check was
 * of this thread's PIN. Needs the lock. */
static CK_RV await_turn(const struct target *target, CK_USER_TYPE user, struct bytes pin, bool *is_shared)
{
  const struct token *token = &module.tokens[target->slot];
  while (module.generation == target->generation && token->pending_pin.size != 0) {
    if (clock_now() >= target->deadline) {
      return REFUSE(CKR_DEVICE_ERROR,
                    "the daemon did not answer another thread's login in time: see the log of thsm-pkcs11d");
    }
    uint64_t turn = token->turns;
    bool is_same = token->pending_pin.size == pin.size && memcmp(token->pending_pin.data, pin.data, pin.size) == 0;
    module_wait(target->deadline);
    *is_shared = is_same && token->turns == turn;
  }
  return module.generation == target->generation ? check_user(target->slot, user) : finalized_meanwhile();
}

static void end_turn(const struct target *target)
{
  if (module_enter_again(target->generation) != CKR_OK) return;
  module.tokens[target->slot].pending_pin = (struct bytes){NULL, 0};
  module_wake();
  module_leave();
}

/* Keeps the ticket, unless another thread has closed the session. */
static CK_RV accept_login(const struct target *target, CK_SESSION_HANDLE handle, struct reader *body)
{
  struct bytes ticket = read_bytes(body);
  if (!reader_done(body) || ticket.size != TICKET_SIZE) return rpc_malformed();
  TRY(module_enter_again(target->generation));
  /* Logins are serialized, so the only possible change is that the session was closed. */
  if (session_find(handle) == NULL) {
    module_leave();
    send_logout(target);
    return session_closed();
  }
  memcpy(secret_ticket(target->slot), ticket.data, TICKET_SIZE);
  module.tokens[target->slot].logged_in = true;
  return module_leave_with(CKR_OK);
}

/* Logs in the security officer, and keeps the recovery passphrase for C_InitPIN. */
static CK_RV accept_officer(uint64_t generation, CK_SESSION_HANDLE handle, const uint8_t *code, size_t size)
{
  TRY(module_enter_again(generation));
  const struct session *session = session_find(handle);
  if (session == NULL) return module_leave_with(session_closed());
  TRY_OR_LEAVE(check_user(session->slot, CKU_SO));
  memcpy(secret_code(session->slot), code, size);
  module.tokens[session->slot].code_size = size;
  return module_leave_with(CKR_OK);
}

/* C_Login, section 5.6. */
CK_RV C_Login(CK_SESSION_HANDLE handle, CK_USER_TYPE user, CK_UTF8CHAR_PTR pin, CK_ULONG pin_size)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  CK_SLOT_ID slot = session->slot;
  TRY_OR_LEAVE(check_user(slot, user));
  if (pin == NULL) return module_leave_with(null_argument("the PIN"));
  /* Not CKR_PIN_LEN_RANGE, which is for new PINs. GnuTLS prompts again only after CKR_PIN_INCORRECT. */
  if (pin_size < PIN_MIN || pin_size > (user == CKU_SO ? CODE_MAX : PIN_MAX)) {
    return module_leave_with(REFUSE(CKR_PIN_INCORRECT, "the PIN cannot be correct, because it must have %d to %d bytes",
                                    PIN_MIN, user == CKU_SO ? CODE_MAX : PIN_MAX));
  }

  struct target target = module_target(slot);
  bool is_shared = false;
  CK_RV result = await_turn(&target, user, (struct bytes){pin, pin_size}, &is_shared);
  /* Cascade's bridge logs in on each thread that finds no login, and takes any other result for a wrong PIN. */
  if (result == CKR_USER_ALREADY_LOGGED_IN && is_shared) return module_leave_with(CKR_OK);
  if (result != CKR_OK) return module_leave_with(result);
  module.tokens[slot].pending_pin = (struct bytes){pin, pin_size};
  module.tokens[slot].turns++;
  uint8_t buffer[4 + CONFIG_LABEL_MAX + PIN_MAX];
  struct writer body = writer_over(buffer, sizeof buffer);
  write_text(&body, target.label);
  write_bytes(&body, pin, pin_size);
  enum op op = user == CKU_SO ? OP_CHECK_CODE : OP_LOGIN;
  struct call call = {.op = op, .body = &body, .deadline = target.deadline, .copies = PIN_COPIES};
  module_leave();

  struct reply reply;
  result = rpc_call(target.generation, &call, &reply);
  explicit_bzero(buffer, sizeof buffer);
  module_forget_pin_flags(target.generation);
  if (result == CKR_OK) {
    result = user == CKU_SO ? accept_officer(target.generation, handle, pin, pin_size)
                            : accept_login(&target, handle, &reply.body);
  }
  reply_free(&reply);
  end_turn(&target);
  return result;
}

/* C_Logout, section 5.6. Private session objects are freed, and public ones stay. */
CK_RV C_Logout(CK_SESSION_HANDLE handle)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  CK_SLOT_ID slot = session->slot;
  bool is_user = module.tokens[slot].logged_in;
  if (!is_user && module.tokens[slot].code_size == 0) {
    return module_leave_with(REFUSE(CKR_USER_NOT_LOGGED_IN, "nobody is logged in to the token"));
  }
  struct target target = module_target(slot);
  module_forget_login(slot);
  module_leave();
  /* The daemon does not track the security officer's login. */
  if (is_user) send_logout(&target);
  return CKR_OK;
}
