/* The input of the programs here. */
#ifndef THSM_TEST_TASKS_H
#define THSM_TEST_TASKS_H

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "montgomery.h"

/* Exactly as long as it is, so that a sanitizer sees a read beyond. NULL at the end of the input. */
static uint8_t *read_bytes(size_t *length)
{
  uint8_t size[2];
  if (fread(size, 1, 2, stdin) != 2) return NULL;
  *length = (size_t)size[0] << 8 | size[1];
  uint8_t *bytes = malloc(*length);
  if (bytes == NULL || fread(bytes, 1, *length, stdin) != *length) abort();
  return bytes;
}

/* Modulus, R² mod N, exponent and base, each after its length in two bytes. */
static bool read_task(struct power *task)
{
  task->modulus = read_bytes(&task->length);
  task->r_squared = read_bytes(&task->length);
  task->exponent = read_bytes(&task->exponent_length);
  task->number = read_bytes(&task->length);
  return task->number != NULL;
}

static void free_task(const struct power *task)
{
  free((void *)task->modulus);
  free((void *)task->r_squared);
  free((void *)task->exponent);
  free(task->number);
}

#endif
