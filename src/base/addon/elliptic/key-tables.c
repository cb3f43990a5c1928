#include "key-tables.h"

#include <pthread.h>
#include <stdbool.h>
#include <string.h>

/* A table has 150 kB, and takes as long to build as about 400 verifications. */
enum { SLOTS = 8, USES_BEFORE_TABLE = 2048 };

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
/* The most recently used key is first. */
static struct slot {
  uint8_t key[TABLE_KEY];
  size_t uses;
  EC_GROUP *table;
} slots[SLOTS];

static void move_to_front(const uint8_t key[TABLE_KEY])
{
  size_t at = 0;
  while (at < SLOTS - 1 && memcmp(slots[at].key, key, TABLE_KEY) != 0) at++;
  struct slot slot = slots[at];
  if (memcmp(slot.key, key, TABLE_KEY) != 0) {
    EC_GROUP_free(slot.table);
    slot = (struct slot){0};
    memcpy(slot.key, key, TABLE_KEY);
  }
  for (; at > 0; at--) slots[at] = slots[at - 1];
  slots[0] = slot;
}

static EC_GROUP *build(const EC_GROUP *group, const EC_POINT *key)
{
  EC_GROUP *table = EC_GROUP_dup(group);
  if (table != NULL && EC_GROUP_set_generator(table, key, EC_GROUP_get0_order(group), BN_value_one()) == 1 &&
      EC_GROUP_precompute_mult(table, NULL) == 1)
    return table;
  EC_GROUP_free(table);
  return NULL;
}

EC_GROUP *key_table(const EC_GROUP *group, const EC_POINT *key, const uint8_t encoded[TABLE_KEY], size_t uses)
{
  pthread_mutex_lock(&mutex);
  move_to_front(encoded);
  const bool is_due = slots->uses < USES_BEFORE_TABLE && slots->uses + uses >= USES_BEFORE_TABLE;
  slots->uses += uses;
  if (is_due) slots->table = build(group, key);
  /* The copy shares the table by a reference count, so another thread may evict the key meanwhile. */
  EC_GROUP *copy = EC_GROUP_dup(slots->table);
  pthread_mutex_unlock(&mutex);
  return copy;
}
