/* Functions on existing objects, except searches: PKCS#11 v2.40 section 5.7. */
#include "enter.h"
#include "keys.h"
#include "login.h"
#include "names.h"
#include "relabel.h"
#include "template.h"

CK_RV C_GetAttributeValue(CK_SESSION_HANDLE handle, CK_OBJECT_HANDLE key, CK_ATTRIBUTE_PTR template, CK_ULONG count)
{
  struct entered entered;
  TRY(enter_object(handle, key, &entered));
  return module_leave_with(template == NULL ? null_argument("the template") : object_get(entered.object, template, count));
}

CK_RV C_GetObjectSize(CK_SESSION_HANDLE handle, CK_OBJECT_HANDLE key, CK_ULONG_PTR size)
{
  struct entered entered;
  TRY(enter_object(handle, key, &entered));
  if (size == NULL) return module_leave_with(null_argument("the size"));
  *size = object_size(entered.object);
  return module_leave_with(CKR_OK);
}

/* Changes a session object. Needs the lock. */
static CK_RV set_local(struct token *token, const struct object *object, const CK_ATTRIBUTE *template, CK_ULONG count)
{
  struct object changed;
  CK_OBJECT_HANDLE handle = object->handle;
  bool good = object_copy(&changed, object);
  for (CK_ULONG i = 0; good && i < count; i++) {
    good = object_set(&changed, template[i].type, KIND_BYTES, template[i].pValue, template[i].ulValueLen);
    if (!good) object_clear(&changed);
  }
  if (!good) return out_of_memory();
  token_replace_local(token, handle, &changed);
  return CKR_OK;
}

/* Only the label and id of an object can change. */
static CK_RV check_names(const struct object *object, const CK_ATTRIBUTE *template, CK_ULONG count)
{
  for (CK_ULONG i = 0; i < count; i++) {
    if (!object_find(object, template[i].type, NULL)) return attribute_unknown(&template[i], "this object");
    if (template[i].type != CKA_LABEL && template[i].type != CKA_ID) {
      return REFUSE(CKR_ATTRIBUTE_READ_ONLY, "%s cannot be changed: only CKA_LABEL and CKA_ID can",
                    attribute_name(template[i].type).text);
    }
    TRY(attribute_within(&template[i], RELABEL_NAME_MAX));
  }
  return CKR_OK;
}

CK_RV C_SetAttributeValue(CK_SESSION_HANDLE handle, CK_OBJECT_HANDLE key, CK_ATTRIBUTE_PTR template, CK_ULONG count)
{
  struct entered entered;
  TRY(enter_object(handle, key, &entered));
  const struct object *object = entered.object;
  TRY_OR_LEAVE(template == NULL ? null_argument("the template") : template_check(template, count));
  bool on_token = object->owner == 0;
  if (object_is(object, CKA_TOKEN) && !entered.session->writable) return module_leave_with(needs_writable_session());
  if (!object_is(object, CKA_MODIFIABLE)) {
    return module_leave_with(REFUSE(CKR_ACTION_PROHIBITED, "the object has CKA_MODIFIABLE = FALSE: create a new one"));
  }
  TRY_OR_LEAVE(check_names(object, template, count));
  if (!on_token) return module_leave_with(set_local(&module.tokens[entered.target.slot], object, template, count));
  module_leave();
  return relabel(&entered.target, OP_RELABEL, key, template, count);
}

static CK_RV destroy_key(const struct target *target, CK_OBJECT_HANDLE key)
{
  uint8_t buffer[CONFIG_LABEL_MAX + 16];
  struct writer body = writer_over(buffer, sizeof buffer);
  write_text(&body, target->label);
  write_u64(&body, key);
  struct call call = {.op = OP_DESTROY, .body = &body, .deadline = target->deadline};
  struct reply reply;
  CK_RV result = call_as_user(target, &call, &reply);
  reply_free(&reply);
  /* The handle was valid, so if a resent request finds no object, the first copy destroyed it. */
  return result == CKR_OBJECT_HANDLE_INVALID && call.resent ? CKR_OK : result;
}

/* Destroying the private key destroys the pair. Destroying the public key afterwards, as OpenDNSSEC does,
 * succeeds once. The public key can also be destroyed first, by itself. */
CK_RV C_DestroyObject(CK_SESSION_HANDLE handle, CK_OBJECT_HANDLE key)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  if (token_take_destroyed(&module.tokens[session->slot], key)) return module_leave_with(CKR_OK);
  bool is_original = token_take_original(&module.tokens[session->slot], key);
  module_leave();
  if (is_original) {
    notice("C_DestroyObject removed the original of a key that was copied to the token. The token key has the same "
           "handle, and remains until a second call destroys it");
    return CKR_OK;
  }

  struct entered entered;
  TRY(enter_object(handle, key, &entered));
  CK_SLOT_ID slot = entered.target.slot;
  if (entered.object->owner != 0) {
    token_remove_local(&module.tokens[slot], key);
    return module_leave_with(CKR_OK);
  }
  if (object_is(entered.object, CKA_TOKEN) && !entered.session->writable) return module_leave_with(needs_writable_session());
  if (!object_is(entered.object, CKA_DESTROYABLE)) {
    return module_leave_with(REFUSE(CKR_ACTION_PROHIBITED,
                                    "the key has CKA_DESTROYABLE = FALSE: only the node administrators can erase it"));
  }
  CK_OBJECT_HANDLE other = key & ~HANDLE_PRIVATE;
  bool takes_other = key != other && token_find(&module.tokens[slot], other) != NULL;
  module_leave();

  TRY(destroy_key(&entered.target, key));
  keys_outdated(&entered.target);
  TRY(keys_refresh(&entered.target, key, ACCEPTS_CACHED));
  TRY(module_enter_again(entered.target.generation));
  if (takes_other) token_note_destroyed(&module.tokens[slot], other);
  return module_leave_with(CKR_OK);
}
