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

/* A person sits there and waits for this program; a daemon's log, a file or a background job is never written to. */
static bool is_watched(void)
{
  return isatty(STDERR_FILENO) == 1 && tcgetpgrp(STDERR_FILENO) == getpgrp();
}

/* A write to it can end the application: its reader has gone, the file may not grow, the terminal is another job's. */
static void write_without_signal(int fd, const char *text, size_t size)
{
  sigset_t deadly, before, pending;
  (void)sigemptyset(&deadly);
  (void)sigaddset(&deadly, SIGPIPE);
  (void)sigaddset(&deadly, SIGXFSZ);
  (void)sigaddset(&deadly, SIGTTOU);
  (void)pthread_sigmask(SIG_BLOCK, &deadly, &before);
  (void)sigpending(&pending);
  int caused = write(fd, text, size) >= 0 ? 0 : errno == EPIPE ? SIGPIPE : errno == EFBIG ? SIGXFSZ : 0;
  if (caused != 0 && sigismember(&pending, caused) == 0) {
    static const struct timespec now;
    (void)sigemptyset(&deadly);
    (void)sigaddset(&deadly, caused);
    (void)sigtimedwait(&deadly, NULL, &now);
  }
  (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
}

/* Not through stdio: the application may hold its lock. */
static void tell_standard_error(const char *text, size_t size)
{
  struct stat status;
  if (send(STDERR_FILENO, text, size, MSG_DONTWAIT | MSG_NOSIGNAL) >= 0 || errno != ENOTSOCK) return;
  struct pollfd entry = {.fd = STDERR_FILENO, .events = POLLOUT};
  if (fstat(STDERR_FILENO, &status) != 0 || poll(&entry, 1, 0) != 1 || entry.revents != POLLOUT) return;
  /* O_NONBLOCK belongs to all who share the pipe or terminal: we open it once more. Whoever has changed his user since
     may not, and trusts in poll(). */
  int own = S_ISREG(status.st_mode) ? -1 : open(standard_error, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
  write_without_signal(own >= 0 ? own : STDERR_FILENO, text, size);
  if (own >= 0) (void)close(own);
}

/*
 * Not by syslog(), which keeps its socket, also when the application has closed all descriptors and opened something of
 * its own there, and which waits for a logger that does not read. Loggers put in the time by themselves.
 */
static void tell_syslog(const char *text)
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
  /* In a stream the zero ends the message. */
  (void)send(fd, message, (size_t)size + is_stream, MSG_DONTWAIT | MSG_NOSIGNAL);
  (void)close(fd);
}

void log_line(const char *format, ...)
{
  char line[800] = "thsm-pkcs11: ";
  size_t head = strlen(line);
  va_list arguments;
  va_start(arguments, format);
  /* One byte stays for the end of the line. */
  (void)vsnprintf(line + head, sizeof line - head - 1, format, arguments);
  va_end(arguments);
  /* What came from a file moves no cursor. */
  for (char *at = line; *at != '\0'; at++) {
    if ((unsigned char)*at < ' ' || *at == 0x7f) *at = '?';
  }
  bool is_debug = atomic_load(&is_debugged);
  if (!is_debug) tell_syslog(line);
  if (!is_debug && !is_watched()) return;
  size_t size = strlen(line);
  line[size] = '\n';
  tell_standard_error(line, size + 1);
}
