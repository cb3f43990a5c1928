/* base^exponent mod N with AVX-512 IFMA. Timing and memory accesses depend only on the lengths. */
#ifndef THSM_ADDON_MONTGOMERY_H
#define THSM_ADDON_MONTGOMERY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Whether this processor has the instructions. Nothing else here may be called if not. */
bool montgomery_is_possible(void);

/* log2(R) for a modulus of `length` bytes, or 0 if that length is unsupported. */
size_t montgomery_bits(size_t length);

/* All numbers are big-endian. */
struct power {
  /* The length of modulus, r_squared and number. Must be a supported length. */
  size_t length;
  /* Odd. */
  const uint8_t *modulus;
  /* R² mod N. */
  const uint8_t *r_squared;
  /* At least one byte. */
  const uint8_t *exponent;
  size_t exponent_length;
  /* The base, which the result overwrites. */
  uint8_t *number;
};

void montgomery_power(const struct power *task);

#endif
