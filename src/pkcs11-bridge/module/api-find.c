/* C_FindObjects*: PKCS#11 v2.40 section 5.7. */
#include <stdlib.h>
#include <string.h>

#include "keys.h"
#include "module.h"
#include "template.h"

static void collect(struct find *find, const struct token *token, const struct object_list *list, uint64_t since,
                    const CK_ATTRIBUTE *template, CK_ULONG count)
{
  for (size_t i = 0; i < list->count; i++) {
    const struct object *object = &list->items[i];
    if (object->packed == NULL || object->request < since || !token_is_visible(token, object)) continue;
    if (object_matches(object, template, count)) find->handles[find->count++] = object->handle;
  }
}

static void end(struct find *find)
{
  free(find->handles);
  *find = (struct find){0};
}

static CK_RV search_active(void)
{
  return REFUSE(CKR_OPERATION_ACTIVE, "the session already has a search: end it with C_FindObjectsFinal");
}

static CK_RV no_search(void)
{
  return REFUSE(CKR_OPERATION_NOT_INITIALIZED, "the session has no search: start one with C_FindObjectsInit");
}

static CK_RV start(struct find *find, const struct token *token, const struct object_list *list, uint64_t since,
                   const CK_ATTRIBUTE *template, CK_ULONG count)
{
  if (find->active) return search_active();
  CK_OBJECT_HANDLE *handles = calloc(list->count + token->local.count + 1, sizeof *handles);
  if (handles == NULL) return out_of_memory();
  *find = (struct find){.active = true, .handles = handles, .count = 0, .next = 0};
  collect(find, token, list, since, template, count);
  collect(find, token, &token->local, 0, template, count);
  return CKR_OK;
}

static struct selector selector_of(const CK_ATTRIBUTE *template, CK_ULONG count)
{
  const CK_ATTRIBUTE *id = template_find(template, count, CKA_ID), *label = template_find(template, count, CKA_LABEL);
  if (id != NULL) return (struct selector){.by = BY_ID, .name = id};
  return (struct selector){.by = label != NULL ? BY_LABEL : BY_NOTHING, .name = label};
}

static bool has_match(const struct object_list *list, uint64_t since, const CK_ATTRIBUTE *template, CK_ULONG count)
{
  for (size_t i = 0; i < list->count; i++) {
    if (list->items[i].request >= since && object_matches(&list->items[i], template, count)) return true;
  }
  return false;
}

/* A saved list or a partial cache may lack objects, so it answers only a search for a named object that it has. */
static CK_RV search(CK_SESSION_HANDLE handle, const struct target *target, const CK_ATTRIBUTE *template, CK_ULONG count,
                    enum accepts accepts)
{
  struct selector selector = selector_of(template, count);
  struct fetched fetched;
  struct session *session;
  CK_RV result = keys_fetch(target, &selector, accepts, &fetched);
  if (result == CKR_OK) result = module_enter_session(handle, &session);
  if (result != CKR_OK) {
    list_clear(&fetched.list);
    return result;
  }
  const struct token *token = &module.tokens[target->slot];
  const struct object_list *list = fetched.is_excerpt ? &fetched.list : &token->keys;
  if (token_is_complete(token)) fetched.since = 0;
  bool is_answered = fetched.is_live || (!fetched.is_excerpt && token_is_complete(token)) ||
                     (selector.by != BY_NOTHING && has_match(list, fetched.since, template, count));
  if (is_answered) result = start(&session->find, token, list, fetched.since, template, count);
  module_leave();
  list_clear(&fetched.list);
  if (is_answered) return result;
  return search(handle, target, template, count, accepts == ACCEPTS_CACHED ? ACCEPTS_SAVED : ACCEPTS_NOTHING);
}

/* Knot repeats its search for a private key for each signing thread, whenever it touches a zone. Returns the request whose
   objects answer such a repetition, or 0. */
static uint64_t repeated_request(const struct token *token, const CK_ATTRIBUTE *template, CK_ULONG count)
{
  const CK_OBJECT_CLASS private_key = CKO_PRIVATE_KEY;
  const CK_ATTRIBUTE *class = template_find(template, count, CKA_CLASS);
  struct selector selector = selector_of(template, count);
  if (selector.by != BY_ID || class == NULL || class->ulValueLen != sizeof private_key) return 0;
  if (memcmp(class->pValue, &private_key, sizeof private_key) != 0) return 0;
  uint64_t request = keys_recent(token, &selector);
  return request > 0 && has_match(&token->keys, request, template, count) ? request : 0;
}

CK_RV C_FindObjectsInit(CK_SESSION_HANDLE handle, CK_ATTRIBUTE_PTR template, CK_ULONG count)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  TRY_OR_LEAVE(template_check(template, count));
  if (session->find.active) return module_leave_with(search_active());
  const struct token *token = &module.tokens[session->slot];
  uint64_t since = repeated_request(token, template, count);
  if (since > 0) return module_leave_with(start(&session->find, token, &token->keys, since, template, count));
  struct target target = module_target(session->slot);
  module_leave();
  return search(handle, &target, template, count, ACCEPTS_CACHED);
}

CK_RV C_FindObjects(CK_SESSION_HANDLE handle, CK_OBJECT_HANDLE_PTR objects, CK_ULONG max, CK_ULONG_PTR count)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  struct find *find = &session->find;
  if (count == NULL || (objects == NULL && max > 0)) return module_leave_with(null_argument("the handles or their count"));
  if (!find->active) return module_leave_with(no_search());
  for (*count = 0; *count < max && find->next < find->count; *count += 1) {
    objects[*count] = find->handles[find->next++];
  }
  return module_leave_with(CKR_OK);
}

CK_RV C_FindObjectsFinal(CK_SESSION_HANDLE handle)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  if (!session->find.active) return module_leave_with(no_search());
  end(&session->find);
  return module_leave_with(CKR_OK);
}
