/* base^exponent mod N by AVX-512 IFMA, in a time and with accesses to memory that depend on lengths alone. */
#ifndef THSM_ADDON_MONTGOMERY_H
#define THSM_ADDON_MONTGOMERY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Whether this processor has the instructions. Nothing else here may be called if not. */
bool montgomery_is_possible(void);

/* R is 2 to this power for a modulus of so many bytes; 0 for a length that is not served. */
size_t montgomery_bits(size_t length);

/* All numbers are big-endian. */
struct power {
  /* Of modulus, r_squared and number: one that is served. */
  size_t length;
  /* Odd. */
  const uint8_t *modulus;
  /* R² mod N. */
  const uint8_t *r_squared;
  /* Of one byte at least. */
  const uint8_t *exponent;
  size_t exponent_length;
  /* The base, which the result overwrites. */
  uint8_t *number;
};

void montgomery_power(const struct power *task);

#endif
