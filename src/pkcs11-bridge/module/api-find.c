/* C_FindObjects*: PKCS#11 v2.40 section 5.7. */
#include <stdlib.h>

#include "keys.h"
#include "module.h"
#include "template.h"

static void collect(struct find *find, const struct token *token, const struct object_list *list,
                    const CK_ATTRIBUTE *template, CK_ULONG count)
{
  for (size_t i = 0; i < list->count; i++) {
    const struct object *object = &list->items[i];
    if (token_is_visible(token, object) && object_matches(object, template, count)) {
      find->handles[find->count++] = object->handle;
    }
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

/* A saved list may lack objects, so it answers only a search for a named object that it has. */
static bool needs_cluster(const struct token *token, const CK_ATTRIBUTE *template, CK_ULONG count)
{
  if (!keys_are_saved(token)) return false;
  if (template_find(template, count, CKA_ID) == NULL && template_find(template, count, CKA_LABEL) == NULL) return true;
  for (size_t i = 0; i < token->keys.count; i++) {
    if (object_matches(&token->keys.items[i], template, count)) return false;
  }
  return true;
}

CK_RV C_FindObjectsInit(CK_SESSION_HANDLE handle, CK_ATTRIBUTE_PTR template, CK_ULONG count)
{
  struct session *session;
  CK_RV result = module_enter_session(handle, &session);
  if (result != CKR_OK) return result;
  result = template_check(template, count);
  if (result != CKR_OK) return module_leave_with(result);
  if (session->find.active) return module_leave_with(search_active());
  struct target target = module_target(session->slot);
  module_leave();

  result = keys_refresh(&target, NEED_SEARCH);
  if (result == CKR_OK) result = module_enter_again(target.generation);
  if (result != CKR_OK) return result;
  bool must_wait = needs_cluster(&module.tokens[target.slot], template, count);
  module_leave();
  if (must_wait) result = keys_refresh(&target, NEED_MISSING);
  if (result != CKR_OK) return result;

  result = module_enter_session(handle, &session);
  if (result != CKR_OK) return result;
  if (session->find.active) return module_leave_with(search_active());
  const struct token *token = &module.tokens[target.slot];
  CK_OBJECT_HANDLE *handles = calloc(token->keys.count + token->local.count + 1, sizeof *handles);
  if (handles == NULL) return module_leave_with(out_of_memory());
  session->find = (struct find){.active = true, .handles = handles, .count = 0, .next = 0};
  collect(&session->find, token, &token->keys, template, count);
  collect(&session->find, token, &token->local, template, count);
  return module_leave_with(CKR_OK);
}

CK_RV C_FindObjects(CK_SESSION_HANDLE handle, CK_OBJECT_HANDLE_PTR objects, CK_ULONG max, CK_ULONG_PTR count)
{
  struct session *session;
  CK_RV result = module_enter_session(handle, &session);
  if (result != CKR_OK) return result;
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
  CK_RV result = module_enter_session(handle, &session);
  if (result != CKR_OK) return result;
  if (!session->find.active) return module_leave_with(no_search());
  end(&session->find);
  return module_leave_with(CKR_OK);
}
