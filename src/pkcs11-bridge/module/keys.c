#include "keys.h"

#include <string.h>

#include "clock.h"
#include "rpc.h"

/* How long a slow daemon may delay a search if there is a cached list. */
enum { REFRESH_MS = 2000 };
/* If a fetch makes no progress for this long, a second thread asks, because the first connection may hang. */
enum { STALLED_MS = 1000, READERS_MAX = 2 };
/* The size limit of one list, about 70,000 objects, so that the peer cannot exhaust the application's memory. */
enum { LIST_MAX = 96 * 1024 * 1024 };
/* Starts the revision of a saved list. As the known revision, it tells the daemon that such a list is acceptable. */
static const uint8_t saved_prefix[8] = {0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff};

struct refresh {
  struct target target;
  uint8_t known[REVISION_SIZE];    /* of the cached list; zeros if there is none */
  uint8_t revision[REVISION_SIZE]; /* of the pages received so far */
  struct object_list list;
  uint32_t total;
  bool unchanged;
  bool is_saved;
  bool accepts_cached;
  bool accepts_saved;
};

bool keys_are_saved(const struct token *token) { return token->loaded && token->listed == 0; }

/* Parses one page of a KEYS reply. Returns CKR_DEVICE_ERROR if it is malformed. */
static CK_RV take_page(struct refresh *refresh, struct reader *body)
{
  const uint8_t *revision = read_fixed(body, REVISION_SIZE);
  refresh->unchanged = read_u8(body) == 0;
  if (body->failed) return rpc_malformed();
  refresh->is_saved = memcmp(revision, saved_prefix, sizeof saved_prefix) == 0;
  if (refresh->is_saved && !refresh->accepts_saved) return rpc_malformed();
  if (refresh->unchanged) return reader_done(body) ? CKR_OK : rpc_malformed();
  refresh->total = read_u32(body);
  uint16_t count = read_u16(body);
  if (body->failed || (count == 0 && refresh->list.count < refresh->total)) return rpc_malformed();
  /* The directory changed between two pages: start again. */
  if (refresh->list.count > 0 && memcmp(refresh->revision, revision, REVISION_SIZE) != 0) {
    list_clear(&refresh->list);
    refresh->total = 1;
    return CKR_OK;
  }
  memcpy(refresh->revision, revision, REVISION_SIZE);
  for (uint16_t i = 0; i < count; i++) {
    struct object object;
    CK_RV result = object_parse(&object, body);
    if (result != CKR_OK) return result;
    if (!list_append(&refresh->list, &object)) {
      object_clear(&object);
      return out_of_memory();
    }
    if (refresh->list.memory > LIST_MAX) return rpc_malformed();
  }
  return reader_done(body) ? CKR_OK : rpc_malformed();
}

/* With a cached list, the short timeout applies to each page, because thousands of keys take longer in total. */
static int64_t limit_of(const struct refresh *refresh)
{
  return refresh->accepts_cached ? target_within(&refresh->target, REFRESH_MS) : refresh->target.deadline;
}

static void note_progress(const struct target *target)
{
  if (module_enter_again(target->generation) != CKR_OK) return;
  module.tokens[target->slot].progress_at = clock_now();
  module_leave();
}

static CK_RV fetch(struct refresh *refresh)
{
  const struct target *target = &refresh->target;
  do {
    uint8_t buffer[128];
    struct writer body = writer_over(buffer, sizeof buffer);
    write_text(&body, target->label);
    write_fixed(&body, refresh->known, REVISION_SIZE);
    write_u32(&body, (uint32_t)refresh->list.count);
    struct call call = {.op = OP_KEYS, .body = &body, .deadline = limit_of(refresh), .once = refresh->accepts_cached};
    struct reply reply;
    CK_RV result = rpc_call(target->generation, &call, &reply);
    if (result == CKR_OK) result = take_page(refresh, &reply.body);
    reply_free(&reply);
    if (result != CKR_OK) return result;
    note_progress(target);
  } while (!refresh->unchanged && refresh->list.count < refresh->total);
  list_order(&refresh->list);
  return CKR_OK;
}

void keys_outdated(const struct target *target)
{
  if (module_enter_again(target->generation) != CKR_OK) return;
  module.tokens[target->slot].needed = module.tokens[target->slot].asked + 1;
  module_leave();
}

/* The daemon is down or at a limit. The application's own signatures may be keeping it busy. */
static bool is_unanswered(CK_RV result) { return result == CKR_DEVICE_ERROR || result == CKR_DEVICE_MEMORY; }

/* Whether a request numbered `wanted` or later has an outcome that this refresh can use. */
static bool is_settled(const struct refresh *refresh, uint64_t wanted)
{
  const struct token *token = &module.tokens[refresh->target.slot];
  return token->listed >= wanted || (refresh->accepts_cached && token->unanswered >= wanted);
}

/* Waits for other threads' requests. Returns true if this thread must send its own. Needs the lock. */
static bool must_fetch(const struct refresh *refresh, uint64_t wanted)
{
  const struct token *token = &module.tokens[refresh->target.slot];
  int64_t limit = limit_of(refresh);
  while (module.generation == refresh->target.generation && !is_settled(refresh, wanted)) {
    int64_t now = clock_now(), stalled_at = token->progress_at + STALLED_MS;
    bool may_ask = token->readers < READERS_MAX;
    if (token->readers == 0 || (may_ask && now >= stalled_at)) return true;
    if (now >= limit) return false;
    module_wait(may_ask && stalled_at < limit ? stalled_at : limit);
  }
  return false;
}

/* Needs the lock. */
static void store_list(struct refresh *refresh, struct token *token, uint64_t number)
{
  /* A newer list has already arrived. Any list from the cluster is newer than a saved one. */
  if (token->listed >= (refresh->is_saved ? 1 : number)) return;
  if (!refresh->is_saved) token->listed = number;
  if (refresh->unchanged) return;
  struct object_list old = token->keys;
  token->keys = refresh->list;
  refresh->list = old;
  memcpy(token->revision, refresh->revision, REVISION_SIZE);
  token->loaded = true;
}

/* Needs the lock, and releases it. */
static CK_RV fetch_and_store(struct refresh *refresh)
{
  struct token *token = &module.tokens[refresh->target.slot];
  uint64_t number = ++token->asked;
  if (token->listed > 0) refresh->accepts_saved = false;
  if (refresh->accepts_saved) memcpy(refresh->known, saved_prefix, sizeof saved_prefix);
  if (token->listed > 0 || (token->loaded && refresh->accepts_saved))
    memcpy(refresh->known, token->revision, REVISION_SIZE);
  token->readers++;
  token->progress_at = clock_now();
  module_leave();

  CK_RV result = fetch(refresh);

  CK_RV entered = module_enter_again(refresh->target.generation);
  if (entered == CKR_OK) {
    token->readers--;
    if (result == CKR_OK) store_list(refresh, token, number);
    if ((is_unanswered(result) || refresh->is_saved) && number > token->unanswered) token->unanswered = number;
    module_wake();
    module_leave();
  }
  list_clear(&refresh->list);
  return entered == CKR_OK ? result : entered;
}

static CK_RV list_overdue(void)
{
  return REFUSE(CKR_DEVICE_ERROR, "the daemon did not send the list of objects in time: see the log of thsm-pkcs11d");
}

CK_RV keys_refresh(const struct target *target, enum need need)
{
  CK_RV result = module_enter_again(target->generation);
  if (result != CKR_OK) return result;
  struct token *token = &module.tokens[target->slot];
  struct refresh refresh = {.target = *target};
  /* Any request sent from now on reflects all earlier changes. */
  uint64_t wanted = token->asked + 1;
  /* The change succeeds even if this refresh fails. The next search then waits for a new list. */
  if (need == NEED_CHANGED && token->needed < wanted) token->needed = wanted;
  bool is_current = token->listed >= token->needed;
  refresh.accepts_cached = token->loaded && (need == NEED_CHANGED || (need == NEED_SEARCH && is_current));
  refresh.accepts_saved = need == NEED_SEARCH && is_current;
  if (must_fetch(&refresh, wanted)) {
    result = fetch_and_store(&refresh);
  } else {
    if (module.generation != target->generation) result = finalized_meanwhile();
    else if (!is_settled(&refresh, wanted)) result = list_overdue();
    module_leave();
  }
  return refresh.accepts_cached && is_unanswered(result) ? CKR_OK : result;
}
