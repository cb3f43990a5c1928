/*
 * src/base/addon/lanes.h in plain C, for processors without AVX-512 IFMA, as valgrind's is one. Given with `-include`, it takes that
 * file's place by its guard. Nothing here branches on a lane.
 */
#ifndef THSM_ADDON_LANES_H
#define THSM_ADDON_LANES_H

#include <stdbool.h>
#include <stdint.h>

#define WITH_LANES
/* Inlined, they would keep the compiler busy for longer than all tests take. */
#define OF_LANES static __attribute__((noinline, unused))

typedef struct {
  uint64_t lane[8];
} lanes;

#define EACH_LANE for (int i = 0; i < 8; i++)
#define LANES_OF(value) { lanes result; EACH_LANE result.lane[i] = (value); return result; }
#define BITS_OF(truth) { unsigned bits = 0; EACH_LANE bits |= (unsigned)(truth) << i; return (uint8_t)bits; }
#define LOWER_52(value) ((uint64_t)(value) & ((UINT64_C(1) << 52) - 1))
#define PRODUCT(a, b) (__extension__(unsigned __int128) LOWER_52(a) * LOWER_52(b))

static inline bool has_lanes(void) { return true; }

OF_LANES lanes all(uint64_t value) LANES_OF(value)
OF_LANES lanes load(const uint64_t *from) LANES_OF(from[i])
OF_LANES void store(uint64_t *to, lanes a) { EACH_LANE to[i] = a.lane[i]; }
OF_LANES uint64_t first(lanes a) { return a.lane[0]; }
OF_LANES lanes with_first(lanes a, uint64_t value) LANES_OF(i == 0 ? value : a.lane[i])

OF_LANES lanes add(lanes a, lanes b) LANES_OF(a.lane[i] + b.lane[i])
OF_LANES lanes both(lanes a, lanes b) LANES_OF(a.lane[i] & b.lane[i])
OF_LANES lanes beyond_digit(lanes a) LANES_OF(a.lane[i] >> 52)

OF_LANES lanes add_low(lanes sum, lanes a, lanes b) LANES_OF(sum.lane[i] + LOWER_52(a.lane[i] * b.lane[i]))
OF_LANES lanes add_high(lanes sum, lanes a, lanes b) LANES_OF(sum.lane[i] + (uint64_t)(PRODUCT(a.lane[i], b.lane[i]) >> 52))

OF_LANES lanes down(lanes a, lanes above) LANES_OF(i < 7 ? a.lane[i + 1] : above.lane[0])
OF_LANES lanes up(lanes a, lanes below) LANES_OF(i > 0 ? a.lane[i - 1] : below.lane[7])

OF_LANES uint8_t greater(lanes a, lanes b) BITS_OF(a.lane[i] > b.lane[i])
OF_LANES uint8_t equal(lanes a, lanes b) BITS_OF(a.lane[i] == b.lane[i])
OF_LANES lanes add_where(lanes a, uint8_t bits, lanes b) LANES_OF(a.lane[i] + (b.lane[i] & (0 - (uint64_t)(bits >> i & 1))))

#endif
