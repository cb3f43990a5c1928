#include "relabel.h"

#include "keys.h"
#include "login.h"
#include "template.h"

static void write_name(struct writer *body, const CK_ATTRIBUTE *name)
{
  write_u8(body, name != NULL);
  if (name != NULL) write_bytes(body, name->pValue, name->ulValueLen);
}

CK_RV relabel(const struct target *target, enum op op, CK_OBJECT_HANDLE key, const CK_ATTRIBUTE *template, CK_ULONG count)
{
  uint8_t buffer[CONFIG_LABEL_MAX + 2 * RELABEL_NAME_MAX + 32];
  struct writer body = writer_over(buffer, sizeof buffer);
  write_text(&body, target->label);
  write_u64(&body, key);
  write_name(&body, template_find(template, count, CKA_LABEL));
  write_name(&body, template_find(template, count, CKA_ID));
  struct call call = {.op = op, .body = &body, .deadline = target->deadline};
  struct reply reply;
  CK_RV result = call_as_user(target, &call, &reply);
  reply_free(&reply);
  if (result != CKR_OK) return result;
  keys_outdated(target);
  return keys_refresh(target, key, ACCEPTS_CACHED);
}
