/* Public keys that applications create, for a session or on the token (PKCS#11 v2.40 section 4.8). */
#pragma once

#include "module.h"

/* Builds the object of a template. The caller clears it after a failure. */
CK_RV public_key_build(struct object *object, const CK_ATTRIBUTE *template, CK_ULONG count);
/* Stores the key on the token, and clears `object`. Needs the lock, and releases it. */
CK_RV public_key_store(const struct session *session, struct object *object, CK_OBJECT_HANDLE *created);
