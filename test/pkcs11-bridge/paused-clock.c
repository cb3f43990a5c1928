/*
 * Preloaded into a program with one thread. Its monotonic clock advances only when it sleeps, and sleeping takes no time.
 * So the module waits for a daemon however slow that is, and reaches its timeout at once if there is none.
 */
#include <poll.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int64_t now_ms = 1000 * 1000;

static struct timespec from_ms(int64_t ms) { return (struct timespec){ms / 1000, ms % 1000 * 1000000}; }

int clock_gettime(clockid_t clock, struct timespec *now)
{
  if (clock != CLOCK_MONOTONIC) return (int)syscall(SYS_clock_gettime, clock, now);
  *now = from_ms(now_ms);
  return 0;
}

int poll(struct pollfd *entries, nfds_t count, int ms)
{
  struct timespec limit = from_ms(ms);
  if (count > 0) return ppoll(entries, count, ms < 0 ? NULL : &limit, NULL);
  now_ms += ms;
  return 0;
}
