/* Building blocks of code whose branches and addresses do not depend on secrets. */
#ifndef THSM_CONSTANT_TIME_H
#define THSM_CONSTANT_TIME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

__extension__ typedef unsigned __int128 wide;

/* Calls that pass numbers through memory would double the time. */
#define INLINE static inline __attribute__((always_inline))

/* Marks a value that was computed from secrets and that the protocol publishes. The test under valgrind defines it. */
#ifndef DECLASSIFY
#define DECLASSIFY(address, length) ((void)0)
#endif

/* All ones for 1, and zero for 0. The empty statement stops the compiler from turning the mask back into a branch. */
static inline uint64_t mask_of(uint64_t bit)
{
  uint64_t mask = 0 - bit;
  __asm__("" : "+r"(mask));
  return mask;
}

#endif
