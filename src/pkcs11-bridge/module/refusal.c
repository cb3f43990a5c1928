#include "refusal.h"

#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>

#include "clock.h"
#include "log.h"
#include "names.h"

/* A name server repeats a failing call for every record. Lines of one format can differ, for example in a size. */
enum { WINDOW_S = 60, LINES_PER_TEXT = 1, LINES_PER_FORMAT = 20, COUNTERS = 1024 };

/* Not _Thread_local, which would make the module depend on the dynamic loader's library. */
static pthread_key_t current;
static pthread_once_t once = PTHREAD_ONCE_INIT;
static bool has_key;

static void create_key(void) { has_key = pthread_key_create(&current, NULL) == 0; }

static struct refusal *current_refusal(void) { return has_key ? pthread_getspecific(current) : NULL; }

/* FNV-1a. */
static uint64_t hash_of(const char *text)
{
  uint64_t hash = 0xcbf29ce484222325;
  for (; *text != '\0'; text++) hash = (hash ^ (uint8_t)*text) * 0x100000001b3;
  return hash;
}

/*
 * A counter holds 24 bits of the hash, the second at which its window began, and a count. It takes no lock, because a
 * forked child could inherit one that is held. Texts that share a counter reset each other, and so are logged more often.
 */
static bool is_within_limit(_Atomic uint64_t counters[COUNTERS], const char *text, unsigned limit)
{
  uint64_t hash = hash_of(text), tag = hash >> 40;
  uint32_t now = (uint32_t)(clock_now() / 1000);
  _Atomic uint64_t *counter = &counters[hash % COUNTERS];
  uint64_t before = atomic_load(counter), after;
  do {
    bool is_open = before >> 40 == tag && now - (uint32_t)(before >> 8) < WINDOW_S;
    if (is_open && (before & 0xff) >= limit) return false;
    after = is_open ? before + 1 : tag << 40 | (uint64_t)now << 8 | 1;
  } while (!atomic_compare_exchange_weak(counter, &before, after));
  return true;
}

static void log_limited(const char *format, const char *text)
{
  static _Atomic uint64_t texts[COUNTERS], formats[COUNTERS];
  if (is_within_limit(texts, text, LINES_PER_TEXT) && is_within_limit(formats, format, LINES_PER_FORMAT)) {
    log_line("%s", text);
  }
}

void refusal_begin(struct refusal *refusal)
{
  refusal->code = CKR_OK;
  (void)pthread_once(&once, create_key);
  if (has_key) (void)pthread_setspecific(current, refusal);
}

CK_RV refusal_end(struct refusal *refusal, const char *function, CK_RV result)
{
  static const char unexplained[] = "the module recorded no reason, which is a defect: please report it";
  if (has_key) (void)pthread_setspecific(current, NULL);
  bool is_explained = refusal->code == result;
  if (result == CKR_OK || (is_explained && refusal->format == NULL)) return result;
  char text[REASON_MAX + 100];
  (void)snprintf(text, sizeof text, "%s returns %s: %s", function, result_name(result).text,
                 is_explained ? refusal->reason : unexplained);
  log_limited(is_explained ? refusal->format : unexplained, text);
  return result;
}

void refusal_record(CK_RV code, const char *format, ...)
{
  struct refusal *refusal = current_refusal();
  if (refusal == NULL) return;
  refusal->code = code;
  refusal->format = format;
  va_list arguments;
  va_start(arguments, format);
  (void)vsnprintf(refusal->reason, sizeof refusal->reason, format, arguments);
  va_end(arguments);
}

void refusal_record_answer(CK_RV code)
{
  struct refusal *refusal = current_refusal();
  if (refusal == NULL) return;
  refusal->code = code;
  refusal->format = NULL;
}

void notice(const char *format, ...)
{
  char text[REASON_MAX];
  va_list arguments;
  va_start(arguments, format);
  (void)vsnprintf(text, sizeof text, format, arguments);
  va_end(arguments);
  log_limited(format, text);
}
