/* PKCS#11 objects as lists of attributes. The daemon supplies the attributes of token objects. */
#pragma once

#include <stdbool.h>

#include "pkcs11.h"
#include "wire.h"

/* Bit 63 marks objects that live in this module only; the daemon's handles leave it clear. */
#define HANDLE_LOCAL ((CK_OBJECT_HANDLE)1 << 63)
/* Bit 0 is set for the private key of a pair. */
#define HANDLE_PRIVATE ((CK_OBJECT_HANDLE)1)

enum { REVISION_SIZE = 16 };

enum attribute_kind {
  KIND_BYTES = 0,
  KIND_BOOL = 1,
  KIND_NUMBER = 2,
  KIND_SENSITIVE = 3, /* exists, but no value ever leaves the nodes */
  KIND_NUMBERS = 4
};

/* `value` is in native format, and may be unaligned. It is valid until the object changes. */
struct attribute {
  CK_ATTRIBUTE_TYPE type;
  enum attribute_kind kind;
  CK_ULONG size;
  const uint8_t *value;
};

/* A token can have thousands of objects, so the attributes are packed into one allocation. */
struct object {
  CK_OBJECT_HANDLE handle;
  CK_SESSION_HANDLE owner; /* 0 for objects on the token */
  uint8_t revision[REVISION_SIZE]; /* of the token, when the daemon sent the object */
  uint64_t request; /* the number of the request that the cluster answered with it; 0 for a saved object */
  uint8_t *packed; /* NULL in the place of a forgotten object */
  size_t size;
};

/* Parses one object of a KEYS reply. After CKR_DEVICE_ERROR (malformed) or CKR_HOST_MEMORY, `object` needs no
 * clearing. */
CK_RV object_parse(struct object *object, struct reader *reader);
/* Adds or replaces an attribute. If memory runs out, returns false and leaves the object unchanged. */
bool object_set(struct object *object, CK_ATTRIBUTE_TYPE type, enum attribute_kind kind, const void *value, CK_ULONG size);
bool object_set_bool(struct object *object, CK_ATTRIBUTE_TYPE type, bool value);
bool object_set_number(struct object *object, CK_ATTRIBUTE_TYPE type, CK_ULONG value);
bool object_copy(struct object *copy, const struct object *from);
void object_clear(struct object *object);

/* False when there is none; `found` may be NULL. */
bool object_find(const struct object *object, CK_ATTRIBUTE_TYPE type, struct attribute *found);
/* The value of a boolean attribute; false when it is absent. */
bool object_is(const struct object *object, CK_ATTRIBUTE_TYPE type);
/* Bytes of all values. */
CK_ULONG object_size(const struct object *object);
bool object_matches(const struct object *object, const CK_ATTRIBUTE *wanted, CK_ULONG count);
/* C_GetAttributeValue, PKCS#11 v2.40 section 5.7. */
CK_RV object_get(const struct object *object, CK_ATTRIBUTE *wanted, CK_ULONG count);
