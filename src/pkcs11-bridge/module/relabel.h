/* Sends the CKA_LABEL and CKA_ID of a template to the daemon, because names on the token are part of a signed record. */
#pragma once

#include "module.h"
#include "rpc.h"

enum { RELABEL_NAME_MAX = 1020 }; /* 255 characters of UTF-8 */

/* `op` is OP_RELABEL or OP_KEEP. The caller has checked the lengths. Call it without the lock. */
CK_RV relabel(const struct target *target, enum op op, CK_OBJECT_HANDLE key, const CK_ATTRIBUTE *template, CK_ULONG count);
