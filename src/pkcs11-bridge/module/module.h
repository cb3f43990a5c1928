/* The module's state and its lock. Every API function takes the lock with module_enter(), and releases it with
 * module_leave() before it contacts the daemon. Pointers into the state are then invalid, so the function must
 * look them up again after it retakes the lock. */
#pragma once

#include "config.h"
#include "pkcs11.h"
#include "refusal.h"
#include "session.h"
#include "token.h"

struct module {
  uint64_t generation; /* identifies one period from C_Initialize to C_Finalize; otherwise 0 */
  struct config config;
  struct token tokens[CONFIG_TOKENS_MAX];
};

extern struct module module;

/* The state that daemon calls need after module_leave(). The deadline covers the application's whole call,
 * however many daemon calls that takes. */
struct target {
  uint64_t generation;
  CK_SLOT_ID slot;
  int64_t deadline;
  char label[CONFIG_LABEL_MAX + 1];
};
/* Call it at the start of the application's call. Needs the lock. */
struct target module_target(CK_SLOT_ID slot);
/* A shorter deadline: `ms` from now, or the target's deadline if that is earlier. */
int64_t target_within(const struct target *target, int64_t ms);

/* C_Initialize and C_Finalize (section 5.4) after their argument checks. */
CK_RV module_start(void);
CK_RV module_stop(void);
/* Reloads the configuration if no valid one was loaded yet. Needs the lock. */
void module_retry_config(void);

/* Each takes the lock, and holds it only on CKR_OK. */
CK_RV module_enter(void);
CK_RV module_enter_again(uint64_t generation);
CK_RV module_enter_session(CK_SESSION_HANDLE handle, struct session **session);
CK_RV module_enter_slot(CK_SLOT_ID slot);
void module_leave(void);
/* Fails as module_enter_session() does, but never keeps the lock. */
CK_RV module_check_session(CK_SESSION_HANDLE handle);
/* Releases the lock, and returns `result`. */
CK_RV module_leave_with(CK_RV result);
/* TRY() for a caller that holds the lock: a failure releases it. */
#define TRY_OR_LEAVE(call) \
  do { \
    CK_RV tried = (call); \
    if (tried != CKR_OK) return module_leave_with(tried); \
  } while (0)
/* Releases the lock until module_wake() or `until`. The module may have been finalized when it returns. */
void module_wait(int64_t until);
/* Wakes all threads in module_wait(). Needs the lock. */
void module_wake(void);

/* Invalidates the cached wrong-PIN flags after a PIN attempt. Call it without the lock. */
void module_forget_pin_flags(uint64_t generation);
/* Ends the user's or security officer's login on a slot, and erases its secrets. Needs the lock. */
void module_forget_login(CK_SLOT_ID slot);
