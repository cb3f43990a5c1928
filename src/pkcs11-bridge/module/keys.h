/* The module's cache of a token's object list. Call these functions without the lock. */
#ifndef THSM_KEYS_H
#define THSM_KEYS_H

#include "module.h"

/* The reason for a refresh. */
enum need {
  NEED_SEARCH,
  NEED_MISSING, /* a handle is not in the cached list, or a saved list cannot answer a search */
  NEED_CHANGED  /* this application has just changed an object */
};

/* Refreshes a slot's list. One thread asks the daemon, and the others wait for its result. If the daemon is
 * unreachable or busy, the cached list is used after a short wait. The call instead waits until the normal
 * deadline if there is no cached list, with NEED_MISSING, and in a search after this application's own change. */
CK_RV keys_refresh(const struct target *target, enum need need);
/* Whether the list is one that the daemon saved before it last started. It may lack objects. Needs the lock. */
bool keys_are_saved(const struct token *token);
/* Marks the cached list as stale after this application has created or destroyed an object. */
void keys_outdated(const struct target *target);

#endif
