/* New objects: PKCS#11 v2.40 section 5.7. */
#include "enter.h"
#include "names.h"
#include "new-key.h"
#include "public-key.h"
#include "relabel.h"
#include "stored.h"

/* Stores a new object on the token or in the session, according to CKA_TOKEN. Clears it on failure. Releases the
 * lock. */
static CK_RV place(const struct session *session, CK_RV result, struct object *object, CK_OBJECT_HANDLE *created)
{
  struct token *token = &module.tokens[session->slot];
  if (result == CKR_OK && object_is(object, CKA_TOKEN)) return public_key_store(session, object, created);
  if (result == CKR_OK && !token_is_visible(token, object)) result = needs_login();
  if (result == CKR_OK) result = token_adopt(token, session->handle, object, created);
  else object_clear(object);
  return module_leave_with(result);
}

static CK_RV read_class(const CK_ATTRIBUTE *template, CK_ULONG count, CK_OBJECT_CLASS *class)
{
  TRY(template_check(template, count));
  const CK_ATTRIBUTE *given = template_find(template, count, CKA_CLASS);
  CK_RV result = given == NULL ? attribute_missing(CKA_CLASS) : attribute_number(given, class);
  if (result != CKR_OK || *class <= CKO_PRIVATE_KEY) return result;
  return REFUSE(CKR_ATTRIBUTE_VALUE_INVALID, "CKA_CLASS is 0x%lx, but this token holds only data, certificates, public "
                "keys and private keys, and no secret keys", *class);
}

CK_RV C_CreateObject(CK_SESSION_HANDLE handle, CK_ATTRIBUTE_PTR template, CK_ULONG count, CK_OBJECT_HANDLE_PTR created)
{
  struct session *session;
  CK_OBJECT_CLASS class = CKO_DATA;
  TRY(module_enter_session(handle, &session));
  if (created == NULL || template == NULL) return module_leave_with(null_argument("the template or the new handle"));
  TRY_OR_LEAVE(read_class(template, count, &class));
  if (class == CKO_PRIVATE_KEY) return new_key_import(session, template, count, created);
  if (class != CKO_PUBLIC_KEY) return stored_create(session, class, template, count, created);
  struct object object = {0};
  CK_RV result = public_key_build(&object, template, count);
  return place(session, result, &object, created);
}

static CK_RV read_only(const CK_ATTRIBUTE *attribute)
{
  return REFUSE(CKR_ATTRIBUTE_READ_ONLY, "a copy cannot have its own %s: remove the attribute from the template",
                attribute_name(attribute->type).text);
}

static CK_RV set_copied(struct object *copy, const CK_ATTRIBUTE *attribute)
{
  bool value;
  switch (attribute->type) {
  case CKA_TOKEN:
  case CKA_PRIVATE:
    TRY(attribute_bool(attribute, &value));
    return object_set_bool(copy, attribute->type, value) ? CKR_OK : out_of_memory();
  case CKA_LABEL:
  case CKA_ID:
    return object_set(copy, attribute->type, KIND_BYTES, attribute->pValue, attribute->ulValueLen) ? CKR_OK : out_of_memory();
  default:
    return read_only(attribute);
  }
}

/* Releases the lock. */
static CK_RV copy_object(const struct entered *entered, const CK_ATTRIBUTE *template, CK_ULONG count, CK_OBJECT_HANDLE *copied)
{
  struct object copy;
  if (!object_copy(&copy, entered->object)) return module_leave_with(out_of_memory());
  bool good = object_set_bool(&copy, CKA_TOKEN, false) && object_set_bool(&copy, CKA_MODIFIABLE, true) &&
              object_set_bool(&copy, CKA_DESTROYABLE, true);
  CK_RV result = good ? CKR_OK : out_of_memory();
  for (CK_ULONG i = 0; result == CKR_OK && i < count; i++) result = set_copied(&copy, &template[i]);
  /* Of the objects that can be copied, only keys have CKA_VERIFY. */
  if (result == CKR_OK && object_is(&copy, CKA_TOKEN) && !object_find(&copy, CKA_VERIFY, NULL)) {
    result = REFUSE(CKR_ATTRIBUTE_VALUE_INVALID, "a certificate or data object cannot be copied with CKA_TOKEN = TRUE: "
                    "store it with C_CreateObject");
  }
  return place(entered->session, result, &copy, copied);
}

/* A private key cannot be duplicated, so a copy to the token makes the session key permanent. Releases the lock. */
static CK_RV keep_session_key(const struct entered *entered, const CK_ATTRIBUTE *template, CK_ULONG count)
{
  if (object_is(entered->object, CKA_TOKEN) || !template_is_true(template, count, CKA_TOKEN)) {
    return module_leave_with(REFUSE(CKR_ACTION_PROHIBITED, "a private key cannot be duplicated: C_CopyObject can only "
                                    "turn a session key into a token key, with CKA_TOKEN = TRUE"));
  }
  CK_RV result = entered->session->writable ? CKR_OK : needs_writable_session();
  for (CK_ULONG i = 0; result == CKR_OK && i < count; i++) {
    const CK_ATTRIBUTE *each = &template[i];
    if (each->type == CKA_LABEL || each->type == CKA_ID) result = attribute_within(each, RELABEL_NAME_MAX);
    else if (each->type != CKA_TOKEN && !object_matches(entered->object, each, 1)) result = read_only(each);
  }
  CK_OBJECT_HANDLE key = entered->object->handle;
  module_leave();
  return result == CKR_OK ? relabel(&entered->target, OP_KEEP, key, template, count) : result;
}

CK_RV C_CopyObject(CK_SESSION_HANDLE handle, CK_OBJECT_HANDLE key, CK_ATTRIBUTE_PTR template, CK_ULONG count,
                   CK_OBJECT_HANDLE_PTR copied)
{
  struct entered entered;
  TRY(enter_object(handle, key, &entered));
  TRY_OR_LEAVE(copied == NULL ? null_argument("the new handle") : template_check(template, count));
  /* The copy may get the original's handle. Record that first, because recording can fail. */
  struct token *token = &module.tokens[entered.target.slot];
  bool may_share_handle = entered.object->owner == 0 && template_is_true(template, count, CKA_TOKEN);
  if (may_share_handle && !token_note_original(token, key)) return module_leave_with(out_of_memory());

  CK_OBJECT_HANDLE copy = key;
  CK_RV result = object_is(entered.object, CKA_COPYABLE) ? copy_object(&entered, template, count, &copy)
                                                   : keep_session_key(&entered, template, count);
  if (result == CKR_OK) *copied = copy;
  if (may_share_handle && (result != CKR_OK || copy != key) && module_enter_again(entered.target.generation) == CKR_OK) {
    (void)token_take_original(token, key);
    module_leave();
  }
  return result;
}
