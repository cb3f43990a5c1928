/* Certificates and data (PKCS#11 v2.40 sections 4.5 and 4.6), as public token objects or as session objects. */
#pragma once

#include "module.h"

/* C_CreateObject for CKO_CERTIFICATE and CKO_DATA. Needs the lock, and releases it. */
CK_RV stored_create(struct session *session, CK_OBJECT_CLASS class, const CK_ATTRIBUTE *template, CK_ULONG count,
                    CK_OBJECT_HANDLE *created);
/* Stores an object with these attributes on the token. Needs the lock, and releases it. */
CK_RV stored_send(const struct session *session, CK_OBJECT_CLASS class, const struct attribute *attributes, size_t count,
                  CK_OBJECT_HANDLE *created);
