#include "object.h"

#include <stdlib.h>
#include <string.h>

#include "curve.h"
#include "refusal.h"
#include "rpc.h"

/* Limits on the attributes per object (the daemon sends about 35), and on the numbers per attribute. */
enum { ATTRIBUTES_MAX = 128, NUMBERS_MAX = 32 };

/* Precedes each packed value. All known attribute types fit in 32 bits. */
struct __attribute__((packed)) header {
  uint32_t type;
  uint32_t size;
  uint8_t kind;
};

void object_clear(struct object *object)
{
  free(object->packed);
  *object = (struct object){0};
}

/* Reads the attribute at `at`, and advances `at`. Returns false at the end. */
static bool next(const struct object *object, size_t *at, struct attribute *attribute)
{
  struct header header;
  if (*at == object->size) return false;
  memcpy(&header, object->packed + *at, sizeof header);
  const uint8_t *value = object->packed + *at + sizeof header;
  *attribute = (struct attribute){header.type, (enum attribute_kind)header.kind, header.size, value};
  *at += sizeof header + header.size;
  return true;
}

static uint8_t *pack(uint8_t *to, CK_ATTRIBUTE_TYPE type, uint8_t kind, const void *value, CK_ULONG size)
{
  struct header header = {.type = (uint32_t)type, .size = (uint32_t)size, .kind = kind};
  memcpy(to, &header, sizeof header);
  if (size > 0) memcpy(to + sizeof header, value, size);
  return to + sizeof header + size;
}

bool object_find(const struct object *object, CK_ATTRIBUTE_TYPE type, struct attribute *found)
{
  struct attribute each;
  for (size_t at = 0; next(object, &at, &each);) {
    if (each.type != type) continue;
    if (found != NULL) *found = each;
    return true;
  }
  return false;
}

bool object_is(const struct object *object, CK_ATTRIBUTE_TYPE type)
{
  struct attribute found;
  return object_find(object, type, &found) && found.kind == KIND_BOOL && found.value[0] == CK_TRUE;
}

CK_ULONG object_size(const struct object *object)
{
  CK_ULONG size = 0;
  struct attribute each;
  for (size_t at = 0; next(object, &at, &each);) size += each.size;
  return size;
}

bool object_set(struct object *object, CK_ATTRIBUTE_TYPE type, enum attribute_kind kind, const void *value, CK_ULONG size)
{
  if (size > UINT32_MAX) return false;
  uint8_t *packed = malloc(object->size + sizeof(struct header) + size), *end = packed;
  if (packed == NULL) return false;
  struct attribute each;
  for (size_t at = 0; next(object, &at, &each);) {
    if (each.type != type) end = pack(end, each.type, (uint8_t)each.kind, each.value, each.size);
  }
  end = pack(end, type, (uint8_t)kind, value, size);
  free(object->packed);
  object->packed = packed;
  object->size = (size_t)(end - packed);
  return true;
}

bool object_set_bool(struct object *object, CK_ATTRIBUTE_TYPE type, bool value)
{
  CK_BBOOL native = value ? CK_TRUE : CK_FALSE;
  return object_set(object, type, KIND_BOOL, &native, sizeof native);
}

bool object_set_number(struct object *object, CK_ATTRIBUTE_TYPE type, CK_ULONG value)
{
  return object_set(object, type, KIND_NUMBER, &value, sizeof value);
}

bool object_copy(struct object *copy, const struct object *from)
{
  *copy = *from;
  copy->packed = malloc(from->size == 0 ? 1 : from->size);
  if (copy->packed != NULL && from->size > 0) memcpy(copy->packed, from->packed, from->size);
  return copy->packed != NULL;
}

/* Whether `value` is valid for its kind. */
static bool is_good(uint8_t kind, struct bytes value)
{
  switch (kind) {
  case KIND_BYTES: return true;
  case KIND_BOOL: return value.size == 1 && value.data[0] <= 1;
  case KIND_NUMBER: return value.size == 8;
  case KIND_SENSITIVE: return value.size == 0;
  case KIND_NUMBERS: return value.size % 8 == 0 && value.size <= NUMBERS_MAX * 8;
  default: return false;
  }
}

/* Reads `count` attributes, and writes them to `packed` unless it is NULL. Numbers become CK_ULONG. Returns the
 * packed size, or 0 for malformed input. */
static size_t parse_attributes(struct reader *reader, uint16_t count, uint8_t *packed)
{
  size_t size = 0;
  bool has_class = false;
  for (uint16_t i = 0; i < count; i++) {
    CK_ULONG numbers[NUMBERS_MAX];
    uint32_t type = read_u32(reader);
    uint8_t kind = read_u8(reader);
    struct bytes value = read_bytes(reader);
    if (reader->failed || !is_good(kind, value)) return 0;
    has_class = has_class || (type == CKA_CLASS && kind == KIND_NUMBER);
    size += sizeof(struct header) + value.size;
    if (packed == NULL) continue;
    bool is_numbers = kind == KIND_NUMBER || kind == KIND_NUMBERS;
    struct reader wire = reader_over(value.data, value.size);
    for (size_t n = 0; is_numbers && n < value.size / 8; n++) numbers[n] = read_u64(&wire);
    packed = pack(packed, type, kind, is_numbers ? (const void *)numbers : value.data, value.size);
  }
  return has_class ? size : 0;
}

CK_RV object_parse(struct object *object, struct reader *reader)
{
  *object = (struct object){.handle = read_u64(reader)};
  uint16_t count = read_u16(reader);
  struct reader ahead = *reader;
  size_t size = count <= ATTRIBUTES_MAX ? parse_attributes(&ahead, count, NULL) : 0;
  if (size == 0 || object->handle == 0 || (object->handle & HANDLE_LOCAL) != 0) return rpc_malformed();
  object->packed = malloc(size);
  if (object->packed == NULL) return out_of_memory();
  object->size = parse_attributes(reader, count, object->packed);
  return CKR_OK;
}

/* A curve has several names, and an application searches by the one with which it created the key. */
static bool is_same_curve(const struct attribute *params, const CK_ATTRIBUTE *wanted)
{
  enum curve curve = curve_named(params->value, params->size);
  return curve != CURVE_NONE && curve == curve_named(wanted->pValue, wanted->ulValueLen);
}

bool object_matches(const struct object *object, const CK_ATTRIBUTE *wanted, CK_ULONG count)
{
  for (CK_ULONG i = 0; i < count; i++) {
    struct attribute found;
    if (!object_find(object, wanted[i].type, &found) || found.kind == KIND_SENSITIVE) return false;
    if (found.type == CKA_EC_PARAMS && is_same_curve(&found, &wanted[i])) continue;
    if (found.size != wanted[i].ulValueLen) return false;
    if (found.size > 0 && memcmp(found.value, wanted[i].pValue, found.size) != 0) return false;
  }
  return true;
}

static CK_RV get_one(const struct object *object, CK_ATTRIBUTE *wanted)
{
  struct attribute found;
  bool exists = object_find(object, wanted->type, &found);
  if (!exists || found.kind == KIND_SENSITIVE) {
    wanted->ulValueLen = CK_UNAVAILABLE_INFORMATION;
    return exists ? ANSWER(CKR_ATTRIBUTE_SENSITIVE) : ANSWER(CKR_ATTRIBUTE_TYPE_INVALID);
  }
  if (wanted->pValue != NULL && wanted->ulValueLen < found.size) {
    wanted->ulValueLen = CK_UNAVAILABLE_INFORMATION;
    return ANSWER(CKR_BUFFER_TOO_SMALL);
  }
  if (wanted->pValue != NULL && found.size > 0) memcpy(wanted->pValue, found.value, found.size);
  wanted->ulValueLen = found.size;
  return CKR_OK;
}

CK_RV object_get(const struct object *object, CK_ATTRIBUTE *wanted, CK_ULONG count)
{
  CK_RV result = CKR_OK;
  for (CK_ULONG i = 0; i < count; i++) {
    CK_RV one = get_one(object, &wanted[i]);
    if (one != CKR_OK) result = one;
  }
  return result;
}
