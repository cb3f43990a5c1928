/* Memory for secrets: locked against swapping, left out of core dumps, and overwritten when it is freed. Thread-safe. */
#ifndef THSM_LOCKED_H
#define THSM_LOCKED_H

#include <stdbool.h>
#include <stddef.h>

/* Zeroed memory, or NULL. If RLIMIT_MEMLOCK is exhausted, the memory is not locked, because signing must not stop for that. */
void *locked_allocate(size_t length);
/* Accepts NULL. */
void locked_free(void *block, size_t length);
/* Whether all memory so far could be locked. */
bool is_all_locked(void);
/* Overwrites the stack below the caller and the vector registers, where compilers and libraries leave temporary values. */
void wipe_temporaries(void);

#endif
