#include "handles.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "locked.h"

enum { BUCKETS = 4096 };

struct entry {
  struct entry *next;
  int64_t handle;
  const void *owner;
  uint8_t *bytes;
  size_t length;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct entry *buckets[BUCKETS];
static int64_t last_handle;

/* The link to the handle's entry, or the end of its bucket. */
static struct entry **link_of(int64_t handle)
{
  struct entry **link = &buckets[(uint64_t)handle % BUCKETS];
  while (*link != NULL && (*link)->handle != handle) link = &(*link)->next;
  return link;
}

static void erase(struct entry **link)
{
  struct entry *entry = *link;
  *link = entry->next;
  locked_free(entry->bytes, entry->length);
  free(entry);
}

int64_t handle_create(const void *owner, const uint8_t *bytes, size_t length)
{
  struct entry *entry = malloc(sizeof *entry);
  uint8_t *copy = entry == NULL ? NULL : locked_allocate(length);
  if (copy == NULL) {
    free(entry);
    return 0;
  }
  memcpy(copy, bytes, length);
  pthread_mutex_lock(&mutex);
  const int64_t handle = ++last_handle;
  *entry = (struct entry){NULL, handle, owner, copy, length};
  *link_of(handle) = entry;
  pthread_mutex_unlock(&mutex);
  return handle;
}

uint8_t *handle_copy(int64_t handle, size_t *length)
{
  pthread_mutex_lock(&mutex);
  const struct entry *entry = *link_of(handle);
  uint8_t *copy = entry == NULL ? NULL : locked_allocate(entry->length);
  if (copy != NULL) {
    memcpy(copy, entry->bytes, entry->length);
    *length = entry->length;
  }
  pthread_mutex_unlock(&mutex);
  return copy;
}

void handle_erase(int64_t handle)
{
  pthread_mutex_lock(&mutex);
  struct entry **link = link_of(handle);
  if (*link != NULL) erase(link);
  pthread_mutex_unlock(&mutex);
}

void handle_erase_all(void *owner)
{
  pthread_mutex_lock(&mutex);
  for (size_t i = 0; i < BUCKETS; i++) {
    for (struct entry **link = &buckets[i]; *link != NULL;) {
      if ((*link)->owner == owner) erase(link);
      else link = &(*link)->next;
    }
  }
  pthread_mutex_unlock(&mutex);
}
