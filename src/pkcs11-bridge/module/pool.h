/* The pool of connections to the daemon. A connection carries one call at a time. Threads queue if none is idle
 * and no more can be opened. The pool's lock is never held while waiting. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum acquired {
  ACQUIRED,
  ACQUIRE_UNREACHABLE,  /* no daemon answers: try again later */
  ACQUIRE_BUSY,         /* the daemon accepts no more connections, and none became free in time */
  ACQUIRE_DENIED,       /* this process may not connect to the socket */
  ACQUIRE_INCOMPATIBLE, /* the daemon refuses this protocol version or user */
  ACQUIRE_CLOSED        /* C_Finalize was called in the meantime */
};

struct connection {
  int fd;
  unsigned entry;
  bool reused;
  int error; /* with ACQUIRE_UNREACHABLE: the errno, or 0 if the socket connected but got no welcome */
};

/* Opens the pool with a new random application id, which lasts until C_Finalize. */
bool pool_open(uint64_t generation, const char *path);
/* Closes idle sockets. Calls in flight wake up with a broken connection. */
void pool_close(void);
/* Holds the lock across fork(), because a child could not close a socket that another thread was creating. */
void pool_before_fork(void);
void pool_after_fork_in_parent(void);
/* After fork(): closes the child's copies of the parent's sockets. Takes no lock. */
void pool_abandon_in_child(void);

/* Returns an idle connection, or opens one and waits `silence_ms` for the welcome. At the daemon's limit, threads
 * are served in order of arrival. Without `patient`, a thread waits only while this application has a connection
 * in use. */
enum acquired pool_acquire(uint64_t generation, bool patient, int64_t silence_ms, int64_t deadline,
                           struct connection *connection);
void pool_release(struct connection *connection);
void pool_discard(struct connection *connection);
/* Closes idle connections. If no call is in flight, the daemon then ends the application's login. */
void pool_close_idle(void);
