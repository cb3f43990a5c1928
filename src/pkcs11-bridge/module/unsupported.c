#include "unsupported.h"

#include "rpc.h"

enum { NOTE_MS = 1000 };
/* docs/reference/pkcs11-protocol.md describes each note. */
enum note {
  NOTE_PRIVATE_KEY = 1,
  NOTE_OTHER_KEY_PAIR = 4,
  NOTE_MECHANISM = 5,
  NOTE_KEY_POLICY = 6,
  NOTE_CURVE = 7
};

/* Asks the daemon to log the refusal. Does not wait for an unreachable daemon. */
static void send_note(const struct target *target, enum note note)
{
  uint8_t buffer[CONFIG_LABEL_MAX + 8];
  struct writer body = writer_over(buffer, sizeof buffer);
  write_text(&body, target->label);
  write_u8(&body, (uint8_t)note);
  struct call call = {.op = OP_NOTE, .body = &body, .deadline = target_within(target, NOTE_MS), .once = true};
  struct reply reply;
  (void)rpc_call(target->generation, &call, &reply);
  reply_free(&reply);
}

CK_RV unsupported_import(const struct target *target)
{
  send_note(target, NOTE_PRIVATE_KEY);
  return REFUSE(CKR_ATTRIBUTE_VALUE_INVALID, "a private key cannot be imported through PKCS#11 unless pkcs11d.toml has "
                "allowImport = true: set that and restart the daemon, or use thsm key import");
}

/* Records the mechanism, and returns whether it was already reported. A name server retries for each zone. */
static bool was_reported(const struct target *target, CK_MECHANISM_TYPE type)
{
  if (module_enter_again(target->generation) != CKR_OK) return true;
  struct token *token = &module.tokens[target->slot];
  bool found = false;
  for (size_t i = 0; i < token->reported_count && i < REPORTED_KEPT; i++) found = found || token->reported[i] == type;
  if (!found) token->reported[token->reported_count++ % REPORTED_KEPT] = type;
  module_leave();
  return found;
}

CK_RV unsupported_curve(const struct target *target, CK_MECHANISM_TYPE type)
{
  if (!was_reported(target, CKM_VENDOR_DEFINED | type)) send_note(target, NOTE_CURVE);
  return curve_refused();
}

CK_RV unsupported_mechanism(const struct target *target, CK_MECHANISM_TYPE type, CK_FLAGS purpose,
                            const struct mechanism_list *allowed)
{
  enum note lack = purpose == CKF_GENERATE_KEY_PAIR ? NOTE_OTHER_KEY_PAIR : NOTE_MECHANISM;
  if (!was_reported(target, type)) send_note(target, allowed != NULL ? NOTE_KEY_POLICY : lack);
  return mechanism_refused(type, purpose, allowed);
}
