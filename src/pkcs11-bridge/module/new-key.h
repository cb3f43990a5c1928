/* Requests a new key pair from the daemon. */
#pragma once

#include "key-template.h"
#include "module.h"

struct key_handles {
  CK_OBJECT_HANDLE public_key, private_key;
};

/* Needs the lock, and releases it. */
CK_RV new_key_generate(struct session *session, struct key_template *key, struct key_handles *handles);
/* C_CreateObject for CKO_PRIVATE_KEY. Needs the lock, and releases it. */
CK_RV new_key_import(struct session *session, const CK_ATTRIBUTE *template, CK_ULONG count, CK_OBJECT_HANDLE *created);
