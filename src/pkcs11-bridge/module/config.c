#include "config.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static const char default_path[] = "/etc/thsm/pkcs11.conf";

enum { TIMEOUT_MAX_S = 3600, KEYGEN_TIMEOUT_MAX_S = 86400 };
/* A file with 64 tokens and many comments needs a tenth of FILE_MAX. */
enum { FILE_MAX = 64 * 1024, PIPE_MS = 1000 };

static char path[PATH_MAX], timeout[16];

void config_open(void)
{
  /* secure_getenv: the caller of a set-uid program must not redirect it to another socket. */
  const char *given = secure_getenv("THSM_PKCS11_CONF"), *wait = secure_getenv("THSM_PKCS11_TIMEOUT");
  (void)snprintf(path, sizeof path, "%s", given == NULL || given[0] == '\0' ? default_path : given);
  (void)snprintf(timeout, sizeof timeout, "%s", wait == NULL ? "" : wait);
}

const char *config_path(void) { return path; }

/* Records the first error only. Always returns false. */
__attribute__((format(printf, 2, 3))) static bool fail(char *why, const char *format, ...)
{
  va_list arguments;
  va_start(arguments, format);
  if (why[0] == '\0') (void)vsnprintf(why, CONFIG_WHY_MAX, format, arguments);
  va_end(arguments);
  return false;
}

/* ASCII only, regardless of the application's locale. */
static bool is_blank(char byte) { return byte == ' ' || (byte >= '\t' && byte <= '\r'); }
static char lower(char byte) { return byte >= 'A' && byte <= 'Z' ? (char)(byte - 'A' + 'a') : byte; }

/* Also trims no-break spaces, which appear in text copied from web pages. */
static char *trim(char *text)
{
  static const char fixed[] = "\xc2\xa0";
  while (is_blank(*text) || strncmp(text, fixed, 2) == 0) text += is_blank(*text) ? 1 : 2;
  size_t length = strlen(text);
  for (;;) {
    if (length > 0 && is_blank(text[length - 1])) length -= 1;
    else if (length > 1 && strncmp(text + length - 2, fixed, 2) == 0) length -= 2;
    else break;
  }
  text[length] = '\0';
  return text;
}

static bool parse_seconds(const char *name, const char *text, unsigned max_s, unsigned *milliseconds, char *why)
{
  unsigned long seconds = 0;
  size_t digits = strspn(text, "0123456789");
  /* Not strtoul(): glibc 2.38 renames it, so a build from a newer system would not load on an older one. */
  for (size_t i = 0; i < digits && digits < 8; i++) seconds = 10 * seconds + (unsigned long)(text[i] - '0');
  if (text[digits] != '\0' || seconds < 1 || seconds > max_s) {
    return fail(why, "%s must be a number of seconds from 1 to %u, not \"%.40s\"", name, max_s, text);
  }
  *milliseconds = (unsigned)seconds * 1000;
  return true;
}

/* The label appears in pkcs11: URIs, file names and log lines, so its characters are restricted. */
static bool add_token(struct config *config, const char *label, char *why)
{
  static const char plain[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-";
  size_t length = strspn(label, plain);
  if (length < 1 || length > CONFIG_LABEL_MAX || label[length] != '\0') {
    return fail(why, "a token name must be 1 to %d letters, digits, dots, underscores and hyphens, not \"%.40s\"",
                 CONFIG_LABEL_MAX, label);
  }
  for (size_t i = 0; i < config->token_count; i++) {
    if (strcmp(config->tokens[i], label) == 0) return fail(why, "the token %s is listed twice", label);
  }
  if (config->token_count == CONFIG_TOKENS_MAX) return fail(why, "there are more than %d tokens", CONFIG_TOKENS_MAX);
  memcpy(config->tokens[config->token_count++], label, length + 1);
  return true;
}

static bool set_socket(struct config *config, const char *name, char *why)
{
  size_t length = strlen(name);
  if (name[0] != '/' || length > CONFIG_SOCKET_MAX) {
    return fail(why, "socket must be an absolute path of at most %d bytes, not \"%.120s\"", CONFIG_SOCKET_MAX, name);
  }
  memcpy(config->socket, name, length + 1);
  return true;
}

static bool apply(struct config *config, const char *key, const char *value, char *why)
{
  if (strcmp(key, "socket") == 0) return set_socket(config, value, why);
  if (strcmp(key, "token") == 0) return add_token(config, value, why);
  if (strcmp(key, "timeout") == 0) return parse_seconds(key, value, TIMEOUT_MAX_S, &config->timeout_ms, why);
  if (strcmp(key, "keygen-timeout") == 0) {
    return parse_seconds(key, value, KEYGEN_TIMEOUT_MAX_S, &config->keygen_timeout_ms, why);
  }
  return fail(why, "unknown setting \"%.40s\"; expected socket, token, timeout or keygen-timeout", key);
}

/* Strips quotes and a trailing comment. Returns NULL if a quote is unclosed, or other text follows it. */
static char *unwrap(char *text)
{
  char quote = text[0];
  if (quote != '"' && quote != '\'') {
    for (char *at = text; *at != '\0'; at++) {
      if (*at == '#' && (at == text || is_blank(at[-1]))) *at-- = '\0';
    }
    return trim(text);
  }
  char *end = strchr(text + 1, quote);
  if (end == NULL) return NULL;
  *end = '\0';
  char *rest = trim(end + 1);
  return rest[0] == '\0' || rest[0] == '#' ? trim(text + 1) : NULL;
}

static bool parse_line(struct config *config, char *line, char *why)
{
  char *text = trim(line);
  if (text[0] == '\0' || text[0] == '#') return true;
  char *equals = strchr(text, '=');
  if (equals == NULL) return fail(why, "\"%.40s\" is not a setting; expected key = value", text);
  *equals = '\0';
  char *key = trim(text), *value = unwrap(trim(equals + 1));
  for (char *at = key; *at != '\0'; at++) *at = lower(*at);
  if (value == NULL) return fail(why, "the quotes around the value of %.40s do not match", key);
  return apply(config, key, value, why);
}

static bool parse(struct config *config, char *text, char *why)
{
  static const char mark[] = "\xef\xbb\xbf";
  if (strncmp(text, mark, strlen(mark)) == 0) text += strlen(mark);
  for (unsigned number = 1; text != NULL; number++) {
    char *end = strpbrk(text, "\r\n"), cause[CONFIG_WHY_MAX / 2] = "";
    char *next = end == NULL ? NULL : end + (end[0] == '\r' && end[1] == '\n' ? 2 : 1);
    if (end != NULL) *end = '\0';
    if (!parse_line(config, text, cause)) return fail(why, "%s line %u: %s", path, number, cause);
    text = next;
  }
  if (config->socket[0] == '\0') return fail(why, "%s has no line socket = PATH (thsm-pkcs11d's socket)", path);
  return config->token_count > 0 || fail(why, "%s has no line token = NAME", path);
}

/* Returns the number of bytes read, or -1 with errno. Accepts a pipe, but waits at most PIPE_MS for data. */
static ssize_t read_all(int fd, char *text, size_t capacity)
{
  size_t size = 0;
  while (size < capacity) {
    ssize_t got = read(fd, text + size, capacity - size);
    if (got == 0) break;
    if (got > 0) size += (size_t)got;
    else if (errno == EAGAIN) {
      struct pollfd entry = {.fd = fd, .events = POLLIN};
      if (poll(&entry, 1, PIPE_MS) == 0) return -1;
    } else if (errno != EINTR) return -1;
  }
  return (ssize_t)size;
}

/* Anyone who can write the file can redirect the PIN to their own socket. The owner is not checked, because it
 * may be the daemon's user. */
static bool check_permissions(int fd, char *why)
{
  struct stat found;
  if (fstat(fd, &found) != 0) return fail(why, "cannot stat %s: %s", path, strerror(errno));
  if ((found.st_mode & S_IWOTH) == 0) return true;
  return fail(why, "%s is world-writable; run: chmod go-w %s", path, path);
}

static bool read_file(struct config *config, char *why)
{
  int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
  if (fd < 0) return fail(why, "cannot open %s: %s", path, strerror(errno));
  if (!check_permissions(fd, why)) {
    (void)close(fd);
    return false;
  }
  char *text = malloc(FILE_MAX + 1);
  ssize_t size = text == NULL ? -1 : read_all(fd, text, FILE_MAX + 1);
  bool good = false;
  if (size < 0) (void)fail(why, "cannot read %s: %s", path, strerror(errno));
  else if (size > FILE_MAX) (void)fail(why, "%s is longer than %d bytes: is it the right file?", path, FILE_MAX);
  else if (memchr(text, '\0', (size_t)size) != NULL) (void)fail(why, "%s is UTF-16 or binary: save it as UTF-8", path);
  else {
    text[size] = '\0';
    good = parse(config, text, why);
  }
  free(text);
  (void)close(fd);
  return good;
}

bool config_load(struct config *config, char why[CONFIG_WHY_MAX])
{
  memset(config, 0, sizeof *config);
  config->timeout_ms = 30 * 1000;
  config->keygen_timeout_ms = 600 * 1000;
  why[0] = '\0';
  bool good = read_file(config, why);
  if (good && timeout[0] != '\0') {
    good = parse_seconds("THSM_PKCS11_TIMEOUT", timeout, TIMEOUT_MAX_S, &config->timeout_ms, why);
  }
  if (!good) config->token_count = 0;
  return good;
}
