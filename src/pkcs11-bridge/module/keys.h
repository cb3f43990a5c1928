/* The module's cache of the token objects that the application has used. Call these functions without the lock. */
#pragma once

#include "module.h"

/* Which objects to request. The numbers are those of the protocol. */
struct selector {
  enum { BY_NOTHING = 0, BY_ID = 1, BY_LABEL = 2, BY_HANDLE = 3 } by;
  const CK_ATTRIBUTE *name;
  CK_OBJECT_HANDLE handle; /* selects both halves of a key pair */
};

/* What the caller accepts in place of the cluster's objects. */
enum accepts {
  ACCEPTS_CACHED, /* the cache, if the daemon is unreachable or busy; also a saved list, in a search by name */
  ACCEPTS_SAVED,  /* a list that the daemon saved before it last started */
  ACCEPTS_NOTHING
};

struct fetched {
  bool is_live;    /* otherwise, objects may be missing or outdated */
  bool is_excerpt; /* `list` has every selected object; otherwise look in the cache */
  uint64_t since;  /* the daemon has since answered this search without the cached objects of earlier requests */
  struct object_list list;
};

/* Asks the daemon, and updates the cache. Always clear `fetched->list` afterwards. A search accepts nothing after this
 * application's own change, until the daemon has answered once. */
CK_RV keys_fetch(const struct target *target, const struct selector *selector, enum accepts accepts,
                 struct fetched *fetched);
/* The request by which the cluster has just answered this search by name, or 0. Only this function needs the lock. */
uint64_t keys_recent(const struct token *token, const struct selector *selector);
/* Updates the cache for one handle. */
CK_RV keys_refresh(const struct target *target, CK_OBJECT_HANDLE handle, enum accepts accepts);
/* Records that this application has created, changed or destroyed an object. */
void keys_outdated(const struct target *target);
