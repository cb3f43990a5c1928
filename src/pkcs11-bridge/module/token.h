/* A slot's token: its login state and objects. All functions need the module's lock. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "object.h"
#include "wire.h"

enum { DESTROYED_KEPT = 16, REPORTED_KEPT = 32 };

/* Objects with an index by handle. */
struct object_list {
  struct object *items;
  size_t count;
  size_t *by_handle; /* positions in `items`, ascending by handle */
};

struct token {
  bool logged_in;
  struct bytes pending_pin; /* in the memory of a thread that is waiting for the daemon to check it */
  uint64_t turns; /* the number of such checks so far */
  size_t code_size; /* of the recovery passphrase: not 0 while the security officer is logged in */
  /* Requests for objects are numbered. A reply to a request older than `listed` is not stored. */
  uint64_t asked; /* the newest request */
  uint64_t answered; /* the request that `revision` came from */
  bool was_live; /* the daemon has answered one from the cluster */
  bool is_silent; /* one was unanswered, and the daemon has answered none from the cluster since */
  uint64_t listed; /* the newest request that the whole list answered */
  uint64_t unanswered; /* the newest unanswered request for the whole list; threads with a cache need not repeat it */
  uint64_t needed; /* older requests predate this application's latest change */
  uint64_t recent; /* this request and all later ones count as recent until `recent_until` */
  int64_t recent_until;
  unsigned readers; /* threads that are reading the whole list */
  int64_t progress_at; /* when the latest page arrived, or the latest fetch began */
  uint8_t revision[REVISION_SIZE];
  uint8_t listed_revision[REVISION_SIZE]; /* zeros unless `keys` is exactly one whole list */
  struct object_list keys; /* the last whole list, if any, and the objects that the daemon has sent since */
  struct object_list searches; /* empty places since that list: a name's hash, and the last live request for it */
  struct object_list local; /* session objects in order of creation, so their handles ascend */
  /* Public keys that were destroyed with their private key. Destroying one again is no error. */
  CK_OBJECT_HANDLE destroyed[DESTROYED_KEPT];
  size_t destroyed_next;
  /* Handles that stand for both an original and its copy on the token. Applications destroy the original after
     C_CopyObject, and that must not destroy the copy. */
  CK_OBJECT_HANDLE *originals;
  size_t original_count;
  /* Refused mechanisms that were reported to the daemon. */
  CK_MECHANISM_TYPE reported[REPORTED_KEPT];
  size_t reported_count;
  /* The cached wrong-PIN flags, and their expiry time by clock_now(). */
  CK_FLAGS pin_flags;
  int64_t pin_flags_until;
};

/* Returns false if memory runs out. */
bool list_append(struct object_list *list, struct object *object);
/* To be called after the last append, unless the handles came in ascending order. */
void list_order(struct object_list *list);
const struct object *list_find(const struct object_list *list, CK_OBJECT_HANDLE handle);
/* The place for a handle, which is added if necessary. NULL if memory runs out. */
struct object *list_place(struct object_list *list, CK_OBJECT_HANDLE handle);
/* The `request` of a place, or 0. */
uint64_t list_request(const struct object_list *list, CK_OBJECT_HANDLE handle);
/* Copies the objects from request `since` or later, but never over newer ones. Returns false if memory runs out. */
bool list_merge(struct object_list *list, const struct object_list *from, uint64_t since);
/* Removes the object, and the other half of its key pair, unless a later request has brought them. */
void list_forget_pair(struct object_list *list, CK_OBJECT_HANDLE handle, uint64_t request);
void list_clear(struct object_list *list);

/* Whether `keys` has all of the token's objects, as far as the module knows. */
bool token_is_complete(const struct token *token);
/* Whether to ask for the object again, because the token has changed. An outage delays one call only. */
bool token_doubts(const struct token *token, const struct object *object);
/* Whether the login state lets the application see the object. */
bool token_is_visible(const struct token *token, const struct object *object);
/* The object by handle, hidden or not; NULL when there is none. */
const struct object *token_find(const struct token *token, CK_OBJECT_HANDLE handle);
/* Takes ownership of a session object. Clears it on failure. */
CK_RV token_adopt(struct token *token, CK_SESSION_HANDLE owner, struct object *object, CK_OBJECT_HANDLE *handle);
/* Replaces an existing session object. */
void token_replace_local(struct token *token, CK_OBJECT_HANDLE handle, struct object *changed);
void token_remove_local(struct token *token, CK_OBJECT_HANDLE handle);
/* Frees the objects of a session. */
void token_drop_owned(struct token *token, CK_SESSION_HANDLE owner);
/* Frees the private session objects, after a logout. */
void token_drop_private(struct token *token);
void token_note_destroyed(struct token *token, CK_OBJECT_HANDLE handle);
/* Removes one record of the handle, and returns whether there was one. */
bool token_take_destroyed(struct token *token, CK_OBJECT_HANDLE handle);
/* Returns false if memory runs out. */
bool token_note_original(struct token *token, CK_OBJECT_HANDLE handle);
/* Removes one record of the handle, and returns whether there was one. */
bool token_take_original(struct token *token, CK_OBJECT_HANDLE handle);
void token_clear(struct token *token);
