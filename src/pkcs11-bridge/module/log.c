#include "log.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

#include "socket.h"

static const char socket_path[] = "/dev/log", standard_error[] = "/proc/self/fd/2";

static atomic_bool is_debugged;

void log_open(void) { atomic_store(&is_debugged, secure_getenv("THSM_PKCS11_DEBUG") != NULL); }

/* Whether stderr is the terminal of a foreground job, and not a daemon's log, a file or a background job. */
static bool is_foreground_terminal(void)
{
  return isatty(STDERR_FILENO) == 1 && tcgetpgrp(STDERR_FILENO) == getpgrp();
}

/* Suppresses the signals with which a write could kill or stop the application. */
static void write_without_signal(int fd, const char *text, size_t size)
{
  sigset_t blocked, before, pending;
  (void)sigemptyset(&blocked);
  (void)sigaddset(&blocked, SIGPIPE);
  (void)sigaddset(&blocked, SIGXFSZ);
  (void)sigaddset(&blocked, SIGTTOU);
  (void)pthread_sigmask(SIG_BLOCK, &blocked, &before);
  (void)sigpending(&pending);
  int caused = write(fd, text, size) >= 0 ? 0 : errno == EPIPE ? SIGPIPE : errno == EFBIG ? SIGXFSZ : 0;
  if (caused != 0 && sigismember(&pending, caused) == 0) {
    static const struct timespec now;
    (void)sigemptyset(&blocked);
    (void)sigaddset(&blocked, caused);
    (void)sigtimedwait(&blocked, NULL, &now);
  }
  (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
}

/* Avoids stdio, because the application may hold its lock. */
static void write_standard_error(const char *text, size_t size)
{
  struct stat status;
  if (send(STDERR_FILENO, text, size, MSG_DONTWAIT | MSG_NOSIGNAL) >= 0 || errno != ENOTSOCK) return;
  struct pollfd entry = {.fd = STDERR_FILENO, .events = POLLOUT};
  if (fstat(STDERR_FILENO, &status) != 0 || poll(&entry, 1, 0) != 1 || entry.revents != POLLOUT) return;
  /* O_NONBLOCK would affect every process that shares the pipe or terminal, so reopen it. That fails after a
   * change of user, and the write then relies on poll(). */
  int own = S_ISREG(status.st_mode) ? -1 : open(standard_error, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
  write_without_signal(own >= 0 ? own : STDERR_FILENO, text, size);
  if (own >= 0) (void)close(own);
}

/* Avoids syslog(), which blocks if the logger does not read, and keeps using its descriptor even after the
 * application has closed and reused it. The logger adds the timestamp. */
static void write_syslog(const char *text)
{
  char message[900];
  int size = snprintf(message, sizeof message, "<%d>%.64s[%d]: %s", LOG_DAEMON | LOG_WARNING,
                      program_invocation_short_name, (int)getpid(), text);
  int fd = socket_create(SOCK_DGRAM);
  bool is_stream = fd >= 0 && socket_connect(fd, socket_path) != IO_OK && errno == EPROTOTYPE;
  if (is_stream) {
    (void)close(fd);
    fd = socket_create(SOCK_STREAM);
    if (fd >= 0) (void)socket_connect(fd, socket_path);
  }
  if (fd < 0) return;
  /* On a stream socket, a NUL terminates the message. */
  (void)send(fd, message, (size_t)size + is_stream, MSG_DONTWAIT | MSG_NOSIGNAL);
  (void)close(fd);
}

void log_line(const char *format, ...)
{
  char line[800] = "thsm-pkcs11: ";
  size_t head = strlen(line);
  va_list arguments;
  va_start(arguments, format);
  /* Reserve one byte for the newline. */
  (void)vsnprintf(line + head, sizeof line - head - 1, format, arguments);
  va_end(arguments);
  /* Text from a file must not inject control characters. */
  for (char *at = line; *at != '\0'; at++) {
    if ((unsigned char)*at < ' ' || *at == 0x7f) *at = '?';
  }
  bool is_debug = atomic_load(&is_debugged);
  if (!is_debug) write_syslog(line);
  if (!is_debug && !is_foreground_terminal()) return;
  size_t size = strlen(line);
  line[size] = '\n';
  write_standard_error(line, size + 1);
}
