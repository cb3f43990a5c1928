#include "outage.h"

#include <stdatomic.h>

#include "clock.h"

/* An outage is forgotten after this time, because it may have ended while no call was made. */
enum { KNOWN_MS = 5 * 60 * 1000 };

/* Times by op, or 0. A daemon without its cluster answers some ops and not others. */
static struct {
  _Atomic int64_t given_up_at;
  _Atomic int64_t forgotten_at;
} outages[OP_COUNT];
static atomic_bool was_reachable;

static bool is_recent(int64_t at) { return at != 0 && clock_now() - at < KNOWN_MS; }

void outage_given_up(enum op op) { atomic_store(&outages[op].given_up_at, clock_now()); }

bool outage_is_known(enum op op) { return is_recent(atomic_load(&outages[op].given_up_at)); }

void outage_over(enum op op)
{
  atomic_store(&outages[op].given_up_at, 0);
  atomic_store(&outages[op].forgotten_at, 0);
}

void outage_saw_daemon(bool is_reachable)
{
  if (atomic_exchange(&was_reachable, is_reachable) == is_reachable) return;
  for (enum op op = 0; op < OP_COUNT; op++) {
    if (!outage_is_known(op) || is_recent(atomic_load(&outages[op].forgotten_at))) continue;
    atomic_store(&outages[op].given_up_at, 0);
    atomic_store(&outages[op].forgotten_at, clock_now());
  }
}
