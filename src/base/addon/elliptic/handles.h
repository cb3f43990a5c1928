/* Secrets in locked memory, which JavaScript knows only by number. A number is valid in all threads, and is never reused. */
#ifndef THSM_HANDLES_H
#define THSM_HANDLES_H

#include <stddef.h>
#include <stdint.h>

/* Copies the bytes. Returns 0 if there is no memory. */
int64_t handle_create(const void *owner, const uint8_t *bytes, size_t length);
/* A copy for `locked_free`, which another thread's `handle_erase` does not change. NULL if erased, or if there is no memory. */
uint8_t *handle_copy(int64_t handle, size_t *length);
void handle_erase(int64_t handle);
void handle_erase_all(void *owner);

#endif
