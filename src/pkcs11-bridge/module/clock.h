/* Monotonic time in milliseconds, and timed waits. */
#pragma once

#include <pthread.h>
#include <stdint.h>

int64_t clock_now(void);
/* Sleeps until that time, even if signals arrive. */
void clock_sleep(int64_t until);
/* Initializes a condition variable for clock_wait(). */
void clock_condition(pthread_cond_t *condition);
/* pthread_cond_wait() with a deadline. */
void clock_wait(pthread_cond_t *condition, pthread_mutex_t *lock, int64_t until);
