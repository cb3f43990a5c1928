/* In place of the addon, for trace.c: each way to show the exponent's first byte, picked by the modulus's length. */
#include "montgomery.h"

static volatile uint8_t table[256];

void montgomery_power(const struct power *task)
{
  const uint8_t secret = task->exponent[0];
  if (task->length == 1 && secret % 2 == 1) table[0] = 1;
  if (task->length == 2) table[secret] = 1;
  if (task->length == 3) {
    volatile uint8_t left = secret;
    (void)left;
  }
  if (task->length == 4) __asm__ volatile("vpbroadcastd %k0, %%zmm31" : : "r"(secret));
}
