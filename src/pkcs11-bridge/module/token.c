#include "token.h"

#include <stdlib.h>
#include <string.h>

#include "refusal.h"

bool list_append(struct object_list *list, struct object *object)
{
  /* Capacity is the next power of two, so it need not be stored. */
  if ((list->count & (list->count - 1)) == 0) {
    size_t capacity = list->count == 0 ? 1 : 2 * list->count;
    struct object *items = realloc(list->items, capacity * sizeof *items);
    if (items == NULL) return false;
    list->items = items;
    size_t *index = realloc(list->by_handle, capacity * sizeof *index);
    if (index == NULL) return false;
    list->by_handle = index;
  }
  list->by_handle[list->count] = list->count;
  list->items[list->count++] = *object;
  *object = (struct object){0};
  return true;
}

static int by_handle(const void *left, const void *right, void *items)
{
  CK_OBJECT_HANDLE a = ((const struct object *)items)[*(const size_t *)left].handle;
  CK_OBJECT_HANDLE b = ((const struct object *)items)[*(const size_t *)right].handle;
  return (a > b) - (a < b);
}

void list_order(struct object_list *list)
{
  if (list->count > 0) qsort_r(list->by_handle, list->count, sizeof *list->by_handle, by_handle, list->items);
}

/* The position in `by_handle` of the first object whose handle is not below `handle`. */
static size_t rank_of(const struct object_list *list, CK_OBJECT_HANDLE handle)
{
  size_t low = 0, high = list->count;
  while (low < high) {
    size_t middle = low + (high - low) / 2;
    if (list->items[list->by_handle[middle]].handle < handle) low = middle + 1;
    else high = middle;
  }
  return low;
}

/* Also finds the place of a forgotten object. */
static struct object *place_of(const struct object_list *list, CK_OBJECT_HANDLE handle)
{
  size_t rank = rank_of(list, handle);
  struct object *object = rank < list->count ? &list->items[list->by_handle[rank]] : NULL;
  return object != NULL && object->handle == handle ? object : NULL;
}

const struct object *list_find(const struct object_list *list, CK_OBJECT_HANDLE handle)
{
  const struct object *object = place_of(list, handle);
  return object != NULL && object->packed != NULL ? object : NULL;
}

struct object *list_place(struct object_list *list, CK_OBJECT_HANDLE handle)
{
  struct object *place = place_of(list, handle);
  if (place != NULL) return place;
  size_t rank = rank_of(list, handle), last = list->count;
  if (!list_append(list, &(struct object){.handle = handle})) return NULL;
  memmove(list->by_handle + rank + 1, list->by_handle + rank, (last - rank) * sizeof *list->by_handle);
  list->by_handle[rank] = last;
  return &list->items[last];
}

uint64_t list_request(const struct object_list *list, CK_OBJECT_HANDLE handle)
{
  const struct object *place = place_of(list, handle);
  return place != NULL ? place->request : 0;
}

bool list_merge(struct object_list *list, const struct object_list *from, uint64_t since)
{
  for (size_t i = 0; i < from->count; i++) {
    const struct object *object = &from->items[i];
    if (object->packed == NULL || object->request < since) continue;
    if (object->request < list_request(list, object->handle)) continue;
    struct object copy, *place = list_place(list, object->handle);
    if (place == NULL || !object_copy(&copy, object)) return false;
    object_clear(place);
    *place = copy;
  }
  return true;
}

void list_forget_pair(struct object_list *list, CK_OBJECT_HANDLE handle, uint64_t request)
{
  for (CK_OBJECT_HANDLE half = 0; half <= HANDLE_PRIVATE; half++) {
    struct object *place = place_of(list, (handle & ~HANDLE_PRIVATE) | half);
    if (place == NULL || place->request > request) continue;
    free(place->packed);
    *place = (struct object){.handle = place->handle};
  }
}

void list_clear(struct object_list *list)
{
  for (size_t i = 0; i < list->count; i++) object_clear(&list->items[i]);
  free(list->items);
  free(list->by_handle);
  *list = (struct object_list){0};
}

bool token_is_complete(const struct token *token)
{
  return token->listed > 0 && memcmp(token->listed_revision, token->revision, REVISION_SIZE) == 0;
}

bool token_doubts(const struct token *token, const struct object *object)
{
  return !token->is_silent && object->owner == 0 && memcmp(object->revision, token->revision, REVISION_SIZE) != 0;
}

bool token_is_visible(const struct token *token, const struct object *object)
{
  return token->logged_in || !object_is(object, CKA_PRIVATE);
}

const struct object *token_find(const struct token *token, CK_OBJECT_HANDLE handle)
{
  return list_find((handle & HANDLE_LOCAL) != 0 ? &token->local : &token->keys, handle);
}

CK_RV token_adopt(struct token *token, CK_SESSION_HANDLE owner, struct object *object, CK_OBJECT_HANDLE *handle)
{
  static CK_OBJECT_HANDLE last;
  object->owner = owner;
  object->handle = HANDLE_LOCAL | ++last;
  CK_OBJECT_HANDLE adopted = object->handle;
  if (!list_append(&token->local, object)) {
    object_clear(object);
    return out_of_memory();
  }
  *handle = adopted;
  return CKR_OK;
}

void token_replace_local(struct token *token, CK_OBJECT_HANDLE handle, struct object *changed)
{
  size_t position = (size_t)(list_find(&token->local, handle) - token->local.items);
  object_clear(&token->local.items[position]);
  token->local.items[position] = *changed;
  *changed = (struct object){0};
}

/* Removes the object with `handle`, or all objects of `owner`. If both are 0, removes the private objects. The
 * order is preserved, so the index stays valid. */
static void remove_local(struct token *token, CK_OBJECT_HANDLE handle, CK_SESSION_HANDLE owner)
{
  struct object *items = token->local.items;
  size_t kept = 0;
  for (size_t i = 0; i < token->local.count; i++) {
    bool matches = handle == 0 && owner == 0 ? object_is(&items[i], CKA_PRIVATE)
                                              : items[i].handle == handle || items[i].owner == owner;
    if (matches) object_clear(&items[i]);
    else items[kept++] = items[i];
  }
  token->local.count = kept;
}

void token_remove_local(struct token *token, CK_OBJECT_HANDLE handle) { remove_local(token, handle, 0); }

void token_drop_owned(struct token *token, CK_SESSION_HANDLE owner) { remove_local(token, 0, owner); }

void token_drop_private(struct token *token) { remove_local(token, 0, 0); }

void token_note_destroyed(struct token *token, CK_OBJECT_HANDLE handle)
{
  token->destroyed[token->destroyed_next++ % DESTROYED_KEPT] = handle;
}

bool token_take_destroyed(struct token *token, CK_OBJECT_HANDLE handle)
{
  for (size_t i = 0; i < DESTROYED_KEPT && handle != 0; i++) {
    if (token->destroyed[i] != handle) continue;
    token->destroyed[i] = 0;
    return true;
  }
  return false;
}

bool token_note_original(struct token *token, CK_OBJECT_HANDLE handle)
{
  CK_OBJECT_HANDLE *longer = realloc(token->originals, (token->original_count + 1) * sizeof *longer);
  if (longer == NULL) return false;
  token->originals = longer;
  token->originals[token->original_count++] = handle;
  return true;
}

bool token_take_original(struct token *token, CK_OBJECT_HANDLE handle)
{
  for (size_t i = 0; i < token->original_count; i++) {
    if (token->originals[i] != handle) continue;
    token->originals[i] = token->originals[--token->original_count];
    return true;
  }
  return false;
}

void token_clear(struct token *token)
{
  free(token->originals);
  list_clear(&token->keys);
  list_clear(&token->searches);
  list_clear(&token->local);
  *token = (struct token){0};
}
