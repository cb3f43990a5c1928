/*
 * Vectors of eight 64-bit lanes, and the AVX-512 IFMA instructions that montgomery.c needs. All are
 * constant-time. The tests have a plain C version of this file, for valgrind and for other processors.
 */
#ifndef THSM_ADDON_LANES_H
#define THSM_ADDON_LANES_H

#include <immintrin.h>
#include <stdbool.h>
#include <stdint.h>

/* Only functions with this attribute use these instructions, so the addon loads on every processor. */
#define WITH_LANES __attribute__((target("avx512f,avx512ifma,bmi2")))
#define OF_LANES static inline __attribute__((always_inline)) WITH_LANES

typedef __m512i lanes;

/* Also checks that the kernel saves these registers. */
static inline bool has_lanes(void)
{
  __builtin_cpu_init();
  return __builtin_cpu_supports("avx512f") && __builtin_cpu_supports("avx512ifma") && __builtin_cpu_supports("bmi2");
}

OF_LANES lanes all(uint64_t value) { return _mm512_set1_epi64((long long)value); }
OF_LANES lanes load(const uint64_t *from) { return _mm512_loadu_si512(from); }
OF_LANES void store(uint64_t *to, lanes a) { _mm512_storeu_si512(to, a); }
OF_LANES uint64_t first(lanes a) { return (uint64_t)_mm_cvtsi128_si64(_mm512_castsi512_si128(a)); }
OF_LANES lanes with_first(lanes a, uint64_t value) { return _mm512_mask_set1_epi64(a, 1, (long long)value); }

OF_LANES lanes add(lanes a, lanes b) { return _mm512_add_epi64(a, b); }
OF_LANES lanes both(lanes a, lanes b) { return _mm512_and_si512(a, b); }
OF_LANES lanes beyond_digit(lanes a) { return _mm512_srli_epi64(a, 52); }

/* sum + the low or high 52 bits of a·b. Only the low 52 bits of each lane of a and b are used. */
OF_LANES lanes add_low(lanes sum, lanes a, lanes b) { return _mm512_madd52lo_epu64(sum, a, b); }
OF_LANES lanes add_high(lanes sum, lanes a, lanes b) { return _mm512_madd52hi_epu64(sum, a, b); }

/* Shifts `a` by one lane, and fills the vacated lane from the neighbouring vector. */
OF_LANES lanes down(lanes a, lanes above) { return _mm512_alignr_epi64(above, a, 1); }
OF_LANES lanes up(lanes a, lanes below) { return _mm512_alignr_epi64(a, below, 7); }

/* One bit per lane, with lane 0 in the lowest bit. */
OF_LANES uint8_t greater(lanes a, lanes b) { return _mm512_cmpgt_epu64_mask(a, b); }
OF_LANES uint8_t equal(lanes a, lanes b) { return _mm512_cmpeq_epu64_mask(a, b); }
OF_LANES lanes add_where(lanes a, uint8_t bits, lanes b) { return _mm512_mask_add_epi64(a, bits, a, b); }

#endif
