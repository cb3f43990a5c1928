#include "session.h"

#include <stdlib.h>
#include <string.h>

#include "config.h"
#include "refusal.h"

#ifndef SESSION_INDEX_BITS
#define SESSION_INDEX_BITS 16
#endif
enum { SESSIONS_MAX = 1 << SESSION_INDEX_BITS };

/* A handle is serial << 16 | index. The index locates the session, and the serial detects stale handles. */
static struct session **table;
static size_t capacity;
static CK_SESSION_HANDLE serial;
/* GnuTLS asks for these before it opens each of Knot's hundreds of sessions. */
static struct counts {
  CK_ULONG open, writable;
} counts[CONFIG_TOKENS_MAX];

static bool grow(void)
{
  size_t wanted = capacity == 0 ? 64 : 2 * capacity;
  struct session **grown = realloc(table, wanted * sizeof *grown);
  if (grown == NULL) return false;
  for (size_t i = capacity; i < wanted; i++) grown[i] = NULL;
  table = grown;
  capacity = wanted;
  return true;
}

struct session *session_open(CK_SLOT_ID slot, bool writable, CK_RV *result)
{
  size_t index = 0;
  while (index < capacity && table[index] != NULL) index++;
  if (index == SESSIONS_MAX) {
    *result = REFUSE(CKR_SESSION_COUNT, "the application has %d open sessions, which is the limit: close unused ones",
                     SESSIONS_MAX);
    return NULL;
  }
  struct session *session = index < capacity || grow() ? calloc(1, sizeof *session) : NULL;
  if (session == NULL) {
    *result = out_of_memory();
    return NULL;
  }
  session->handle = ++serial << SESSION_INDEX_BITS | index;
  session->slot = slot;
  session->writable = writable;
  table[index] = session;
  counts[slot].open++;
  counts[slot].writable += writable;
  *result = CKR_OK;
  return session;
}

struct session *session_find(CK_SESSION_HANDLE handle)
{
  size_t index = handle & (SESSIONS_MAX - 1);
  if (index >= capacity || table[index] == NULL || table[index]->handle != handle) return NULL;
  return table[index];
}

void session_close(struct session *session)
{
  table[session->handle & (SESSIONS_MAX - 1)] = NULL;
  counts[session->slot].open--;
  counts[session->slot].writable -= session->writable;
  free(session->find.handles);
  free(session->sign.message);
  free(session->verify.message);
  free(session);
}

struct session *session_first(CK_SLOT_ID slot)
{
  for (size_t index = 0; index < capacity; index++) {
    if (table[index] != NULL && table[index]->slot == slot) return table[index];
  }
  return NULL;
}

void session_count(CK_SLOT_ID slot, CK_ULONG *open, CK_ULONG *writable)
{
  *open = counts[slot].open;
  *writable = counts[slot].writable;
}

void session_close_all(void)
{
  for (size_t i = 0; i < capacity; i++) {
    if (table[i] != NULL) session_close(table[i]);
  }
  free(table);
  session_abandon();
}

void session_abandon(void)
{
  table = NULL;
  capacity = 0;
  memset(counts, 0, sizeof counts);
}
