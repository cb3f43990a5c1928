/* Calls that need a login. They restore the login if the daemon has lost it. */
#pragma once

#include "module.h"
#include "rpc.h"

/* rpc_call() for a logged-in slot. Presents the resume ticket to a restarted daemon. If a PIN change has
 * invalidated the ticket, logs the slot out and returns CKR_USER_NOT_LOGGED_IN. */
CK_RV call_as_user(const struct target *target, struct call *call, struct reply *reply);
/* Notifies the daemon of a logout. Does not wait for an unreachable daemon. */
void send_logout(const struct target *target);
