#include "stored.h"

#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "keys.h"
#include "login.h"
#include "names.h"
#include "template.h"

enum { VALUE_MAX = 16 * 1024, FIELD_MAX = 2048, STORE_MAX = VALUE_MAX + 10 * FIELD_MAX, OPERATION_SIZE = 16 };
enum { CHECK_SIZE = 3 };

enum of { BOTH, CERTIFICATE, DATA };

/* The accepted attributes. `max` limits the length or the numeric value. For token objects, the daemon sets the
 * attributes that are not sent. */
static const struct known {
  CK_ATTRIBUTE_TYPE type;
  enum attribute_kind kind;
  CK_ULONG max;
  enum of of;
  bool is_sent;
} table[] = {
  {CKA_LABEL, KIND_BYTES, FIELD_MAX, BOTH, true},
  {CKA_VALUE, KIND_BYTES, VALUE_MAX, BOTH, true},
  {CKA_APPLICATION, KIND_BYTES, FIELD_MAX, DATA, true},
  {CKA_OBJECT_ID, KIND_BYTES, FIELD_MAX, DATA, true},
  {CKA_ID, KIND_BYTES, 255, CERTIFICATE, true},
  {CKA_SUBJECT, KIND_BYTES, FIELD_MAX, CERTIFICATE, true},
  {CKA_ISSUER, KIND_BYTES, FIELD_MAX, CERTIFICATE, true},
  {CKA_SERIAL_NUMBER, KIND_BYTES, FIELD_MAX, CERTIFICATE, true},
  {CKA_URL, KIND_BYTES, FIELD_MAX, CERTIFICATE, true},
  {CKA_HASH_OF_SUBJECT_PUBLIC_KEY, KIND_BYTES, 64, CERTIFICATE, true},
  {CKA_HASH_OF_ISSUER_PUBLIC_KEY, KIND_BYTES, 64, CERTIFICATE, true},
  {CKA_NAME_HASH_ALGORITHM, KIND_NUMBER, 0xffffffff, CERTIFICATE, true},
  {CKA_PUBLIC_KEY_INFO, KIND_BYTES, FIELD_MAX, CERTIFICATE, true},
  {CKA_CERTIFICATE_CATEGORY, KIND_NUMBER, 3, CERTIFICATE, true},
  {CKA_JAVA_MIDP_SECURITY_DOMAIN, KIND_NUMBER, 3, CERTIFICATE, true},
  {CKA_START_DATE, KIND_BYTES, sizeof(CK_DATE), CERTIFICATE, true},
  {CKA_END_DATE, KIND_BYTES, sizeof(CK_DATE), CERTIFICATE, true},
  {CKA_CHECK_VALUE, KIND_BYTES, CHECK_SIZE, CERTIFICATE, false},
  {CKA_CERTIFICATE_TYPE, KIND_NUMBER, CKC_X_509, CERTIFICATE, false},
  {CKA_TRUSTED, KIND_BOOL, CK_FALSE, CERTIFICATE, false},
  {CKA_PRIVATE, KIND_BOOL, CK_TRUE, BOTH, false},
  {CKA_TOKEN, KIND_BOOL, CK_TRUE, BOTH, false},
  {CKA_MODIFIABLE, KIND_BOOL, CK_TRUE, BOTH, false},
  {CKA_COPYABLE, KIND_BOOL, CK_TRUE, BOTH, false},
  {CKA_DESTROYABLE, KIND_BOOL, CK_TRUE, BOTH, false},
};
enum { KNOWN = COUNT(table) };

static bool belongs(const struct known *known, CK_OBJECT_CLASS class)
{
  return known->of == BOTH || known->of == (class == CKO_CERTIFICATE ? CERTIFICATE : DATA);
}

static CK_RV check_value(const struct known *known, const CK_ATTRIBUTE *attribute)
{
  if (known->type == CKA_START_DATE || known->type == CKA_END_DATE) return attribute_date(attribute);
  if (known->kind == KIND_BYTES) return attribute_within(attribute, known->max);
  bool flag = false;
  CK_ULONG number = 0;
  CK_RV result = known->kind == KIND_BOOL ? attribute_bool(attribute, &flag) : attribute_number(attribute, &number);
  if (flag) number = CK_TRUE;
  if (result != CKR_OK || number <= known->max) return result;
  return REFUSE(CKR_ATTRIBUTE_VALUE_INVALID, "%s is %lu, but the highest value that this token supports is %lu",
                attribute_name(known->type).text, number, known->max);
}

static CK_RV check_attribute(CK_OBJECT_CLASS class, const CK_ATTRIBUTE *attribute)
{
  if (attribute->type == CKA_CLASS) return CKR_OK;
  for (size_t i = 0; i < KNOWN; i++) {
    if (table[i].type == attribute->type && belongs(&table[i], class)) return check_value(&table[i], attribute);
  }
  return attribute_unknown(attribute, class == CKO_CERTIFICATE ? "a certificate" : "a data object");
}

static bool is_empty(const CK_ATTRIBUTE *template, CK_ULONG count, CK_ATTRIBUTE_TYPE type)
{
  const CK_ATTRIBUTE *found = template_find(template, count, type);
  return found == NULL || found->ulValueLen == 0;
}

static CK_RV check_template(CK_OBJECT_CLASS class, const CK_ATTRIBUTE *template, CK_ULONG count)
{
  for (CK_ULONG i = 0; i < count; i++) TRY(check_attribute(class, &template[i]));
  bool on_token = template_is_true(template, count, CKA_TOKEN);
  if (on_token && template_is_true(template, count, CKA_PRIVATE)) {
    return REFUSE(CKR_ATTRIBUTE_VALUE_INVALID, "certificates and data on the token are readable in the audit log, so they "
                  "cannot have CKA_PRIVATE = TRUE: remove the attribute, and store no secret");
  }
  if (!is_empty(template, count, CKA_VALUE)) return CKR_OK;
  const CK_ATTRIBUTE *value = template_find(template, count, CKA_VALUE);
  if (on_token) return value == NULL ? attribute_missing(CKA_VALUE) : attribute_malformed(value, "at least one byte long");
  /* A certificate may have a URL instead of a value, and a data object may be empty. */
  return class == CKO_CERTIFICATE && is_empty(template, count, CKA_URL) ? attribute_missing(CKA_VALUE) : CKR_OK;
}

static CK_RV write_attribute(struct writer *body, const struct attribute *attribute)
{
  CK_ATTRIBUTE sized = {attribute->type, NULL, attribute->size};
  CK_ULONG number;
  write_u32(body, (uint32_t)attribute->type);
  if (attribute->kind != KIND_NUMBER) {
    write_bytes(body, attribute->value, attribute->size);
    return attribute_within(&sized, attribute->type == CKA_VALUE ? VALUE_MAX : FIELD_MAX);
  }
  memcpy(&number, attribute->value, sizeof number);
  write_u16(body, 8);
  write_u64(body, number);
  return CKR_OK;
}

/* Random bytes identify the request, so that a resent copy stores nothing twice. */
static CK_RV write_stored(struct writer *body, const char *label, CK_OBJECT_CLASS class, const struct attribute *attributes,
                          size_t count)
{
  uint8_t operation[OPERATION_SIZE];
  if (getrandom(operation, sizeof operation, 0) != (ssize_t)sizeof operation) return no_randomness();
  write_text(body, label);
  write_fixed(body, operation, sizeof operation);
  write_u32(body, (uint32_t)class);
  write_u16(body, (uint16_t)count);
  for (size_t i = 0; i < count; i++) TRY(write_attribute(body, &attributes[i]));
  return CKR_OK;
}

static CK_RV store(const struct target *target, const struct writer *body, CK_OBJECT_HANDLE *created)
{
  struct call call = {.op = OP_STORE, .body = body, .deadline = target->deadline};
  struct reply reply;
  CK_RV result = call_as_user(target, &call, &reply);
  if (result == CKR_OK) {
    CK_OBJECT_HANDLE handle = read_u64(&reply.body);
    if (reader_done(&reply.body)) *created = handle;
    else result = rpc_malformed();
    keys_outdated(target);
  }
  reply_free(&reply);
  return result;
}

CK_RV stored_send(const struct session *session, CK_OBJECT_CLASS class, const struct attribute *attributes, size_t count,
                  CK_OBJECT_HANDLE *created)
{
  CK_SLOT_ID slot = session->slot;
  if (!session->writable) return module_leave_with(needs_writable_session());
  if (!module.tokens[slot].logged_in) return module_leave_with(needs_login());
  uint8_t *buffer = malloc(STORE_MAX);
  if (buffer == NULL) return module_leave_with(out_of_memory());
  struct writer body = writer_over(buffer, STORE_MAX);
  CK_RV result = write_stored(&body, module.config.tokens[slot], class, attributes, count);
  struct target target = module_target(slot);
  module_leave();
  if (result == CKR_OK) result = store(&target, &body, created);
  free(buffer);
  return result;
}

/* Releases the lock. */
static CK_RV create_on_token(const struct session *session, CK_OBJECT_CLASS class, const CK_ATTRIBUTE *template,
                             CK_ULONG count, CK_OBJECT_HANDLE *created)
{
  struct attribute sent[KNOWN];
  size_t present = 0;
  for (size_t i = 0; i < KNOWN; i++) {
    const CK_ATTRIBUTE *given = table[i].is_sent ? template_find(template, count, table[i].type) : NULL;
    if (given != NULL) sent[present++] = (struct attribute){given->type, table[i].kind, given->ulValueLen, given->pValue};
  }
  return stored_send(session, class, sent, present, created);
}

static bool set_one(struct object *object, const struct known *known, const CK_ATTRIBUTE *given)
{
  /* These are TRUE for every session object. */
  bool is_fixed = known->type == CKA_COPYABLE || known->type == CKA_DESTROYABLE;
  if (given != NULL && !is_fixed) return object_set(object, known->type, known->kind, given->pValue, given->ulValueLen);
  if (known->kind == KIND_BOOL) return object_set_bool(object, known->type, is_fixed || known->type == CKA_MODIFIABLE);
  if (known->kind == KIND_NUMBER) {
    return object_set_number(object, known->type, known->type == CKA_NAME_HASH_ALGORITHM ? CKM_SHA_1 : 0);
  }
  return object_set(object, known->type, KIND_BYTES, NULL, 0);
}

/* The check value is the first bytes of the value's SHA-1. It overrides the template's. */
static bool set_check_value(struct object *object)
{
  struct hash hash;
  uint8_t digest[HASH_SIZE_MAX];
  struct attribute value;
  if (!object_find(object, CKA_VALUE, &value)) return false;
  hash_start(&hash, HASH_SHA1);
  hash_update(&hash, value.value, value.size);
  hash_finish(&hash, digest);
  return object_set(object, CKA_CHECK_VALUE, KIND_BYTES, digest, value.size == 0 ? 0 : CHECK_SIZE);
}

static bool build(struct object *object, CK_OBJECT_CLASS class, const CK_ATTRIBUTE *template, CK_ULONG count)
{
  bool good = object_set_number(object, CKA_CLASS, class);
  for (size_t i = 0; good && i < KNOWN; i++) {
    if (belongs(&table[i], class)) good = set_one(object, &table[i], template_find(template, count, table[i].type));
  }
  return good && (class == CKO_DATA || set_check_value(object));
}

CK_RV stored_create(struct session *session, CK_OBJECT_CLASS class, const CK_ATTRIBUTE *template, CK_ULONG count,
                    CK_OBJECT_HANDLE *created)
{
  TRY_OR_LEAVE(check_template(class, template, count));
  if (template_is_true(template, count, CKA_TOKEN)) return create_on_token(session, class, template, count, created);
  struct token *token = &module.tokens[session->slot];
  if (template_is_true(template, count, CKA_PRIVATE) && !token->logged_in) return module_leave_with(needs_login());
  struct object object = {0};
  if (build(&object, class, template, count)) return module_leave_with(token_adopt(token, session->handle, &object, created));
  object_clear(&object);
  return module_leave_with(out_of_memory());
}
