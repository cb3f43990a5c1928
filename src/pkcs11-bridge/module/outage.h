/* Tracks outages, so that only the first calls wait for the timeout. All functions are thread-safe. */
#pragma once

#include <stdbool.h>

#include "rpc.h"

/* Records that a call with this op timed out. */
void outage_given_up(enum op op);
/* Whether the latest call with this op timed out recently, so that another should fail fast. */
bool outage_is_known(enum op op);
void outage_over(enum op op);
/* Records whether the daemon is reachable. A change suggests a new daemon, and clears the known outages. That
 * happens only once per outage, because a daemon may restart repeatedly. */
void outage_saw_daemon(bool is_reachable);
