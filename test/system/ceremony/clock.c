/*
 * A library for LD_PRELOAD that sets the clock ahead by the seconds in the file $THSM_TEST_CLOCK. It also shortens the
 * sleeps of knotd and named, so that their own timers fire after a jump. With libfaketime, they would sleep on.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

enum { NAP_MS = 20, BILLION = 1000000000 };

static const int32_t none;
static const volatile int32_t *ahead = &none;
static int is_named;

__attribute__((constructor)) static void start(void) {
  int file = open(getenv("THSM_TEST_CLOCK"), O_RDONLY);
  ahead = mmap(NULL, sizeof *ahead, PROT_READ, MAP_SHARED, file, 0);
  if (ahead == MAP_FAILED) abort();
  close(file);
  is_named = strcmp(program_invocation_short_name, "named") == 0;
}

/* The timers of named use the monotonic clock. Other programs use that clock for timeouts, which a jump must not cause. */
int clock_gettime(clockid_t clock, struct timespec *now) {
  int result = syscall(SYS_clock_gettime, clock, now);
  if (is_named || clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) now->tv_sec += *ahead;
  return result;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
  int result = syscall(SYS_gettimeofday, now, zone);
  now->tv_sec += *ahead;
  return result;
}

time_t time(time_t *copy) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  if (copy != NULL) *copy = now.tv_sec;
  return now.tv_sec;
}

int pthread_cond_timedwait(pthread_cond_t *restrict condition, pthread_mutex_t *restrict mutex,
                           const struct timespec *restrict end) {
  /* No machine has been up for 30 years, so the value tells which clock the condition uses. */
  if (end->tv_sec < BILLION) return pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, end);
  struct timespec nap;
  syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &nap);
  nap.tv_nsec += NAP_MS * 1000000;
  nap.tv_sec += nap.tv_nsec / BILLION;
  nap.tv_nsec %= BILLION;
  int result = pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, &nap);
  return time(NULL) > end->tv_sec ? result : 0;
}

int epoll_pwait(int poll, struct epoll_event *events, int count, int ms, const sigset_t *mask) {
  return syscall(SYS_epoll_pwait, poll, events, count, is_named && ms > NAP_MS ? NAP_MS : ms, mask, 8);
}

int epoll_wait(int poll, struct epoll_event *events, int count, int ms) {
  return epoll_pwait(poll, events, count, ms, NULL);
}
