/* The standard's names for its numbers, for log lines. An unknown number is written in hexadecimal. */
#ifndef THSM_NAMES_H
#define THSM_NAMES_H

#include "pkcs11.h"

struct name {
  char text[40];
};

struct name result_name(CK_RV result);
struct name attribute_name(CK_ATTRIBUTE_TYPE type);

#endif
