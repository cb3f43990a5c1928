/* One slot with its token: the login and the objects. Everything here needs module_enter(). */
#ifndef THSM_TOKEN_H
#define THSM_TOKEN_H

#include <stdbool.h>
#include <stddef.h>

#include "object.h"

enum { REVISION_SIZE = 16, DESTROYED_KEPT = 16, TOLD_KEPT = 32 };

/* Objects with an index by handle. */
struct object_list {
  struct object *items;
  size_t count;
  size_t *by_handle; /* positions in `items`, ascending by handle */
  size_t memory; /* bytes of all that was appended */
};

struct token {
  bool logged_in;
  bool is_logging_in; /* a thread is waiting for the daemon to check a PIN */
  size_t code_size; /* of the recovery code: not 0 while the security officer is logged in */
  bool loaded; /* `keys` holds what the daemon said at `revision` */
  /* Requests for the list are numbered. An answer to an earlier one than `listed` comes too late. */
  uint64_t asked; /* the newest */
  uint64_t listed; /* what `keys` answers */
  uint64_t unanswered; /* the newest that had none: who has a list need not ask a daemon that has just been silent */
  uint64_t needed; /* earlier ones do not know what this application has made since */
  unsigned readers; /* threads that are reading a list */
  int64_t heard_at; /* when a page came to one of them, or the last one began */
  uint8_t revision[REVISION_SIZE];
  struct object_list keys;
  struct object_list local; /* the sessions' own, in the order in which they were made: their handles ascend */
  /* Public halves that vanished with their private key: destroying them again is no error. */
  CK_OBJECT_HANDLE destroyed[DESTROYED_KEPT];
  size_t destroyed_next;
  /* Handles that stand for both an original and its copy on the token. Applications destroy the original after
     C_CopyObject, and that must not destroy the copy. */
  CK_OBJECT_HANDLE *originals;
  size_t original_count;
  /* Refused mechanisms that were reported to the daemon. */
  CK_MECHANISM_TYPE told[TOLD_KEPT];
  size_t told_count;
  /* What the daemon said of wrong PINs, and until when (clock_now()) that is believed. */
  CK_FLAGS pin_flags;
  int64_t pin_flags_until;
};

/* False without memory. */
bool list_append(struct object_list *list, struct object *object);
/* To be called after the last append, unless the handles came in ascending order. */
void list_order(struct object_list *list);
const struct object *list_find(const struct object_list *list, CK_OBJECT_HANDLE handle);
void list_clear(struct object_list *list);

/* Whether the login state lets the application see the object. */
bool token_shows(const struct token *token, const struct object *object);
/* The object by handle, hidden or not; NULL when there is none. */
const struct object *token_find(const struct token *token, CK_OBJECT_HANDLE handle);
/* Puts an object among a session's own, or clears it. */
CK_RV token_adopt(struct token *token, CK_SESSION_HANDLE owner, struct object *object, CK_OBJECT_HANDLE *handle);
/* Puts another version in the place of an object that is there. */
void token_replace_local(struct token *token, CK_OBJECT_HANDLE handle, struct object *changed);
void token_remove_local(struct token *token, CK_OBJECT_HANDLE handle);
/* Frees the objects of a session. */
void token_drop_owned(struct token *token, CK_SESSION_HANDLE owner);
/* Frees the sessions' private objects: their login is over. */
void token_drop_private(struct token *token);
void token_note_destroyed(struct token *token, CK_OBJECT_HANDLE handle);
/* Whether the handle was noted; at most once for each note. */
bool token_take_destroyed(struct token *token, CK_OBJECT_HANDLE handle);
/* False without memory. */
bool token_note_original(struct token *token, CK_OBJECT_HANDLE handle);
/* Whether the handle was noted; at most once for each note. */
bool token_take_original(struct token *token, CK_OBJECT_HANDLE handle);
void token_clear(struct token *token);

#endif
