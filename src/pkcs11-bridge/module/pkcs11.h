/* PKCS#11 v2.40 as p11-kit declares it, and what this module assumes of it. */
#pragma once

/* Only p11-kit 0.25 and later declare these v3.0 functions. functions.c has one declaration for all releases. */
#define C_GetInterfaceList p11_kit_C_GetInterfaceList
#define C_GetInterface p11_kit_C_GetInterface
#include <p11-kit/pkcs11.h>
#undef C_GetInterfaceList
#undef C_GetInterface

/* Object handles carry 62 bits of a key's id, and two flag bits (object.h). */
_Static_assert(sizeof(CK_ULONG) == 8, "this module needs a 64-bit platform");

#define COUNT(array) (sizeof(array) / sizeof(array)[0])
