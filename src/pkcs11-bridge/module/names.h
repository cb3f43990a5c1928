/* The standard's names for its numbers, for log lines. An unknown number is written in hexadecimal. */
#pragma once

#include <stddef.h>

#include "pkcs11.h"

struct name {
  char text[40];
};

struct named {
  CK_ULONG number;
  const char *text;
};
#define NAMED(number) number, #number

/* `kind` precedes a number that the table lacks. */
struct name name_in(const struct named *table, size_t count, CK_ULONG number, const char *kind);
struct name result_name(CK_RV result);
struct name attribute_name(CK_ATTRIBUTE_TYPE type);
