/* C_SetPIN and C_InitPIN: PKCS#11 v2.40 section 5.5. All tokens share the PIN of this host's client identity. */
#include <string.h>

#include "log.h"
#include "module.h"
#include "rpc.h"
#include "secret.h"

/* A PIN change invalidates all tickets. This application gets a new one, and others must log in again. */
static CK_RV take_ticket(const struct target *target, struct reader *body)
{
  struct bytes ticket = read_bytes(body);
  if (!reader_done(body) || ticket.size != TICKET_SIZE) return rpc_malformed();
  TRY(module_enter_again(target->generation));
  for (CK_SLOT_ID i = 0; i < module.config.token_count; i++) {
    if (module.tokens[i].logged_in) memcpy(secret_ticket(i), ticket.data, TICKET_SIZE);
  }
  module_leave();
  log_line("the PIN was changed through token %s", target->label);
  return CKR_OK;
}

/* The daemon enforces the minimum for a new PIN. PIN_MIN is lower, because existing PINs must still log in. */
static CK_RV bad_new_pin(void) { return REFUSE(CKR_PIN_LEN_RANGE, "the new PIN must have 16 to %d bytes", PIN_MAX); }

CK_RV C_SetPIN(CK_SESSION_HANDLE handle, CK_UTF8CHAR_PTR old_pin, CK_ULONG old_size, CK_UTF8CHAR_PTR new_pin,
               CK_ULONG new_size)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  if (old_pin == NULL || new_pin == NULL) return module_leave_with(null_argument("a PIN"));
  if (!session->writable) return module_leave_with(needs_writable_session());
  /* The recovery passphrase is generated with the identity, and cannot be chosen. */
  if (module.tokens[session->slot].code_size > 0) {
    return module_leave_with(REFUSE(CKR_TOKEN_WRITE_PROTECTED, "the security officer's PIN is the recovery passphrase, which "
                                    "cannot be chosen: to set the user's PIN, use C_InitPIN"));
  }
  if (new_size < PIN_MIN || new_size > PIN_MAX) return module_leave_with(bad_new_pin());
  if (old_size < PIN_MIN || old_size > PIN_MAX) {
    return module_leave_with(REFUSE(CKR_PIN_INCORRECT, "the old PIN cannot be correct, because a PIN has %d to %d bytes",
                                    PIN_MIN, PIN_MAX));
  }
  struct target target = module_target(session->slot);
  uint8_t buffer[CONFIG_LABEL_MAX + 2 * PIN_MAX + 8];
  struct writer body = writer_over(buffer, sizeof buffer);
  write_text(&body, target.label);
  write_bytes(&body, old_pin, old_size);
  write_bytes(&body, new_pin, new_size);
  /* Never resend: after the change, the old PIN would count as a wrong PIN. */
  struct call call = {.op = OP_SET_PIN, .body = &body, .deadline = target.deadline, .copies = 1};
  module_leave();

  struct reply reply;
  CK_RV result = rpc_call(target.generation, &call, &reply);
  explicit_bzero(buffer, sizeof buffer);
  module_forget_pin_flags(target.generation);
  if (result == CKR_OK) result = take_ticket(&target, &reply.body);
  reply_free(&reply);
  return result;
}

/* The security officer sets the PIN with the recovery passphrase, even if the PIN is forgotten or locked. */
CK_RV C_InitPIN(CK_SESSION_HANDLE handle, CK_UTF8CHAR_PTR pin, CK_ULONG pin_size)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  CK_SLOT_ID slot = session->slot;
  if (module.tokens[slot].code_size == 0) {
    return module_leave_with(REFUSE(CKR_USER_NOT_LOGGED_IN,
                                    "only the security officer can set the PIN: log in as CKU_SO with the recovery passphrase"));
  }
  if (pin == NULL) return module_leave_with(null_argument("the PIN"));
  if (pin_size < PIN_MIN || pin_size > PIN_MAX) return module_leave_with(bad_new_pin());
  struct target target = module_target(slot);
  uint8_t buffer[CONFIG_LABEL_MAX + CODE_MAX + PIN_MAX + 8];
  struct writer body = writer_over(buffer, sizeof buffer);
  write_text(&body, target.label);
  write_bytes(&body, secret_code(slot), module.tokens[slot].code_size);
  write_bytes(&body, pin, pin_size);
  struct call call = {.op = OP_RESET_PIN, .body = &body, .deadline = target.deadline, .copies = PIN_COPIES};
  module_leave();

  struct reply reply;
  CK_RV result = rpc_call(target.generation, &call, &reply);
  explicit_bzero(buffer, sizeof buffer);
  reply_free(&reply);
  module_forget_pin_flags(target.generation);
  if (result == CKR_OK) log_line("the PIN was set with the recovery passphrase through token %s", target.label);
  return result;
}
