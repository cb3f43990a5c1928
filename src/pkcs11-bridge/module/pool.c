#include "pool.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "clock.h"
#include "config.h"
#include "hello.h"
#include "outage.h"
#include "socket.h"

/* Beyond this many concurrent calls, threads wait. */
enum { ENTRIES = 256 };
/* Idle connections are closed after this time, because the daemon limits connections. */
enum { IDLE_MS = 60 * 1000 };
/* The backoff before one waiting thread retries a daemon that was at its connection limit. */
enum { REFUSED_FIRST_MS = 20, REFUSED_MAX_MS = 500 };

enum use { UNUSED, IDLE, BUSY };

/* `device` and `inode` recognise our socket after an application closed all descriptors. */
struct entry {
  enum use use;
  int fd;
  dev_t device;
  ino_t inode;
  uint64_t generation;
  int64_t used_at;
};

/* A thread that waits for a connection. Numbers are assigned in order of arrival. */
struct waiter {
  uint64_t number;
  pthread_cond_t turn;
  struct waiter *next;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct entry entries[ENTRIES];
static struct waiter *first;
static uint64_t last_number;
static int64_t refused_until, refused_ms; /* next retry and current backoff while the daemon is full; else 0 */
static uint64_t current; /* the open generation, or 0 */
static char socket_path[CONFIG_SOCKET_MAX + 1];
static uint8_t application[HELLO_APPLICATION_SIZE];

static bool is_ours(const struct entry *entry)
{
  struct stat status;
  return fstat(entry->fd, &status) == 0 && status.st_dev == entry->device &&
         status.st_ino == entry->inode;
}

static bool has_hung_up(int fd)
{
  char byte;
  ssize_t got = recv(fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT);
  return got == 0 || (got < 0 && errno != EAGAIN && errno != EWOULDBLOCK);
}

/* Never closes a descriptor that the application has reused. */
static void drop(struct entry *entry)
{
  if (entry->fd >= 0 && is_ours(entry)) {
    if (has_hung_up(entry->fd)) outage_saw_daemon(false);
    (void)close(entry->fd);
  }
  entry->fd = -1;
  entry->use = UNUSED;
}

/* An idle socket must have nothing to read. Data or EOF makes it unusable. */
static bool is_quiet(int fd)
{
  char byte;
  return recv(fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) < 0 && (errno == EAGAIN || errno == EWOULDBLOCK);
}

bool pool_open(uint64_t generation, const char *path)
{
  uint8_t id[HELLO_APPLICATION_SIZE];
  if (getrandom(id, sizeof id, 0) != (ssize_t)sizeof id) return false;
  (void)pthread_mutex_lock(&lock);
  current = generation;
  memcpy(socket_path, path, strlen(path) + 1);
  memcpy(application, id, sizeof id);
  (void)pthread_mutex_unlock(&lock);
  return true;
}

/* With the lock held. */
static void drop_idle(void)
{
  for (unsigned i = 0; i < ENTRIES; i++) {
    if (entries[i].use == IDLE) drop(&entries[i]);
  }
}

void pool_close_idle(void)
{
  (void)pthread_mutex_lock(&lock);
  drop_idle();
  (void)pthread_mutex_unlock(&lock);
}

void pool_close(void)
{
  (void)pthread_mutex_lock(&lock);
  current = 0;
  drop_idle();
  for (unsigned i = 0; i < ENTRIES; i++) {
    struct entry *entry = &entries[i];
    /* Its owner will see the end of the stream and close it. */
    if (entry->use == BUSY && is_ours(entry)) (void)shutdown(entry->fd, SHUT_RDWR);
  }
  for (struct waiter *each = first; each != NULL; each = each->next) (void)pthread_cond_signal(&each->turn);
  (void)pthread_mutex_unlock(&lock);
}

void pool_before_fork(void) { (void)pthread_mutex_lock(&lock); }

void pool_after_fork_in_parent(void) { (void)pthread_mutex_unlock(&lock); }

void pool_abandon_in_child(void)
{
  static const pthread_mutex_t fresh = PTHREAD_MUTEX_INITIALIZER;
  for (unsigned i = 0; i < ENTRIES; i++) drop(&entries[i]);
  explicit_bzero(application, sizeof application);
  first = NULL;
  refused_until = refused_ms = 0;
  current = 0;
  lock = fresh; /* the old lock is held by pool_before_fork(), or by another thread of the parent */
}

/* With the lock held. */
static struct entry *find_entry(enum use use)
{
  for (unsigned i = 0; i < ENTRIES; i++) {
    if (entries[i].use == use) return &entries[i];
  }
  return NULL;
}

static enum acquired take_idle(uint64_t generation, struct connection *connection)
{
  struct entry *entry = NULL;
  while ((entry = find_entry(IDLE)) != NULL) {
    if (entry->generation == generation && is_ours(entry) && is_quiet(entry->fd)) {
      entry->use = BUSY;
      *connection = (struct connection){.fd = entry->fd, .entry = (unsigned)(entry - entries), .reused = true};
      return ACQUIRED;
    }
    drop(entry);
  }
  return ACQUIRE_UNREACHABLE;
}

/* ACQUIRE_BUSY: all entries are in use. */
static enum acquired take_new(uint64_t generation, struct connection *connection)
{
  struct entry *entry = find_entry(UNUSED);
  if (entry == NULL) return ACQUIRE_BUSY;
  struct stat status;
  int fd = socket_create(SOCK_STREAM);
  if (fd < 0 || fstat(fd, &status) != 0) {
    connection->error = errno;
    if (fd >= 0) (void)close(fd);
    return ACQUIRE_UNREACHABLE;
  }
  *entry = (struct entry){.use = BUSY, .fd = fd, .device = status.st_dev, .inode = status.st_ino, .generation = generation};
  *connection = (struct connection){.fd = fd, .entry = (unsigned)(entry - entries)};
  return ACQUIRED;
}

/* All queue functions need the lock. */
static void join_queue(struct waiter *waiter)
{
  struct waiter **place = &first;
  while (*place != NULL && (*place)->number < waiter->number) place = &(*place)->next;
  clock_condition(&waiter->turn);
  waiter->next = *place;
  *place = waiter;
}

static void wake_first(void)
{
  if (first != NULL) (void)pthread_cond_signal(&first->turn);
}

static void leave_queue(struct waiter *waiter)
{
  struct waiter **place = &first;
  while (*place != waiter) place = &(*place)->next;
  *place = waiter->next;
  (void)pthread_cond_destroy(&waiter->turn);
  wake_first();
}

/* Needs the lock. Only one thread at a time retries a daemon that was full. */
static enum acquired ask_for_more(uint64_t generation, struct connection *connection)
{
  int64_t now = clock_now();
  if (now < refused_until) return ACQUIRE_BUSY;
  refused_ms = 2 * refused_ms < REFUSED_MAX_MS ? 2 * refused_ms : REFUSED_MAX_MS;
  refused_until = refused_ms == 0 ? 0 : now + refused_ms;
  return take_new(generation, connection);
}

/* With the lock held. */
static void note_refused(void)
{
  if (refused_ms != 0) return;
  refused_ms = REFUSED_FIRST_MS;
  refused_until = clock_now() + refused_ms;
}

/* Returns an idle connection (`reused`) or an unconnected socket. Releases the lock while it waits. */
static enum acquired take_in_turn(uint64_t number, uint64_t generation, bool patient, int64_t deadline,
                                  struct connection *connection)
{
  struct waiter waiter = {.number = number};
  bool is_queued = false;
  enum acquired result;
  for (;;) {
    bool is_first = first == NULL || first->number >= number;
    int64_t now = clock_now();
    result = current != generation ? ACQUIRE_CLOSED : is_first ? take_idle(generation, connection) : ACQUIRE_BUSY;
    if (result == ACQUIRE_UNREACHABLE) result = ask_for_more(generation, connection);
    if (result != ACQUIRE_BUSY || now >= deadline || (!patient && find_entry(BUSY) == NULL)) break;
    if (!is_queued) join_queue(&waiter);
    is_queued = true;
    clock_wait(&waiter.turn, &lock, is_first && now < refused_until && refused_until < deadline ? refused_until : deadline);
  }
  if (is_queued) leave_queue(&waiter);
  return result;
}

static bool is_current(uint64_t generation)
{
  (void)pthread_mutex_lock(&lock);
  bool same = current == generation;
  (void)pthread_mutex_unlock(&lock);
  return same;
}

/* Connects the socket and exchanges the hello. Discards the socket on failure. */
static enum acquired greet(uint64_t generation, const char *path, const uint8_t *id, int64_t silence_ms, int64_t deadline,
                           struct connection *connection)
{
  enum greeting greeting = GREETING_NONE;
  enum io connected = socket_connect(connection->fd, path);
  connection->error = connected == IO_OK ? 0 : errno;
  /* A pool_close() before the connect could not shut this socket down. */
  bool closed = !is_current(generation);
  if (connected == IO_OK && !closed) greeting = hello(connection->fd, id, silence_ms, deadline);
  if (greeting == GREETING_WELCOME) {
    outage_saw_daemon(true);
    return ACQUIRED;
  }
  pool_discard(connection);
  if (closed) return ACQUIRE_CLOSED;
  if (connected == IO_DENIED) return ACQUIRE_DENIED;
  if (greeting == GREETING_BUSY) return ACQUIRE_BUSY;
  return greeting == GREETING_INCOMPATIBLE ? ACQUIRE_INCOMPATIBLE : ACQUIRE_UNREACHABLE;
}

enum acquired pool_acquire(uint64_t generation, bool patient, int64_t silence_ms, int64_t deadline,
                           struct connection *connection)
{
  char path[sizeof socket_path];
  uint8_t id[sizeof application];
  *connection = (struct connection){.fd = -1};

  (void)pthread_mutex_lock(&lock);
  uint64_t number = ++last_number;
  enum acquired result;
  for (;;) {
    result = take_in_turn(number, generation, patient, deadline, connection);
    if (result != ACQUIRED || connection->reused) break;
    memcpy(path, socket_path, sizeof path);
    memcpy(id, application, sizeof id);
    (void)pthread_mutex_unlock(&lock);
    result = greet(generation, path, id, silence_ms, deadline, connection);
    (void)pthread_mutex_lock(&lock);
    if (result != ACQUIRE_BUSY) {
      /* The daemon accepts connections again, or is down. In both cases, the other threads can stop waiting. */
      refused_until = refused_ms = 0;
      wake_first();
      break;
    }
    note_refused();
  }
  (void)pthread_mutex_unlock(&lock);
  explicit_bzero(id, sizeof id);
  return result;
}

void pool_release(struct connection *connection)
{
  int64_t now = clock_now();
  (void)pthread_mutex_lock(&lock);
  struct entry *entry = &entries[connection->entry];
  entry->used_at = now;
  if (entry->generation == current) entry->use = IDLE;
  else drop(entry);
  for (unsigned i = 0; i < ENTRIES; i++) {
    if (entries[i].use == IDLE && now - entries[i].used_at > IDLE_MS) drop(&entries[i]);
  }
  wake_first();
  (void)pthread_mutex_unlock(&lock);
}

void pool_discard(struct connection *connection)
{
  (void)pthread_mutex_lock(&lock);
  drop(&entries[connection->entry]);
  wake_first();
  (void)pthread_mutex_unlock(&lock);
}
