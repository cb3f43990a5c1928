#include "keys.h"

#include <string.h>

#include "clock.h"
#include "rpc.h"

/* How long a slow daemon may delay a search if there is a cached list. */
enum { REFRESH_MS = 2000 };
/* If a fetch makes no progress for this long, a second thread asks, because the first connection may hang. */
enum { STALLED_MS = 1000, READERS_MAX = 2 };
/* How long a request counts as recent, at most. */
enum { RECENT_MS = 50 };
/* No object has a longer label or id. */
enum { SELECTOR_MAX = 2048 };
/* The size limit of one list, about 400,000 key pairs, so that the peer cannot exhaust the application's memory. */
#ifndef LIST_MAX
#define LIST_MAX (1024 * 1024 * 1024)
#endif
enum contents { UNCHANGED = 0, WHOLE = 1, EXCERPT = 2 };
/* Starts the revision of a saved list. As the known revision, it tells the daemon that such a list is acceptable. */
static const uint8_t saved_prefix[8] = {0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff};

struct refresh {
  struct target target;
  struct selector selector;
  uint8_t known[REVISION_SIZE];    /* of the last whole list; zeros if there is none */
  uint8_t revision[REVISION_SIZE]; /* of the pages received so far */
  struct object_list list;
  uint64_t number; /* of the request */
  size_t memory;   /* of `list` */
  uint32_t total;
  uint8_t contents;
  bool is_saved;
  bool accepts_cached;
  bool accepts_saved;
};

/* Parses one page of a KEYS reply. Returns CKR_DEVICE_ERROR if it is malformed. */
static CK_RV take_page(struct refresh *refresh, struct reader *body)
{
  const uint8_t *revision = read_fixed(body, REVISION_SIZE);
  refresh->contents = read_u8(body);
  if (body->failed || refresh->contents > (refresh->selector.by == BY_NOTHING ? WHOLE : EXCERPT)) return rpc_malformed();
  refresh->is_saved = memcmp(revision, saved_prefix, sizeof saved_prefix) == 0;
  if (refresh->is_saved && !(refresh->accepts_saved && refresh->contents == EXCERPT)) return rpc_malformed();
  bool is_same_list = refresh->list.count == 0 || memcmp(refresh->revision, revision, REVISION_SIZE) == 0;
  memcpy(refresh->revision, revision, REVISION_SIZE);
  if (refresh->contents == UNCHANGED) return reader_done(body) ? CKR_OK : rpc_malformed();
  refresh->total = read_u32(body);
  uint16_t count = read_u16(body);
  if (body->failed || (count == 0 && refresh->list.count < refresh->total)) return rpc_malformed();
  /* The pages are of different lists, for example because the daemon has restarted: start again. */
  if (!is_same_list) {
    list_clear(&refresh->list);
    refresh->memory = 0;
    refresh->total = 1;
    return CKR_OK;
  }
  for (uint16_t i = 0; i < count; i++) {
    struct object object;
    TRY(object_parse(&object, body));
    memcpy(object.revision, revision, REVISION_SIZE);
    object.request = refresh->is_saved ? 0 : refresh->number;
    refresh->memory += sizeof object + object.size;
    if (!list_append(&refresh->list, &object)) {
      object_clear(&object);
      return out_of_memory();
    }
  }
  if (refresh->memory > LIST_MAX) {
    return REFUSE(CKR_DEVICE_ERROR, "the daemon's list of objects exceeds 1 GiB: search by CKA_ID or CKA_LABEL");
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

static void write_selector(struct writer *body, const struct selector *selector)
{
  if (selector->by == BY_NOTHING) return;
  write_u8(body, (uint8_t)selector->by);
  if (selector->by == BY_HANDLE) write_u64(body, selector->handle);
  else write_bytes(body, selector->name->pValue, selector->name->ulValueLen > SELECTOR_MAX ? 0 : selector->name->ulValueLen);
}

static CK_RV fetch(struct refresh *refresh)
{
  const struct target *target = &refresh->target;
  do {
    uint8_t buffer[128 + SELECTOR_MAX];
    struct writer body = writer_over(buffer, sizeof buffer);
    write_text(&body, target->label);
    write_fixed(&body, refresh->known, REVISION_SIZE);
    write_u32(&body, (uint32_t)refresh->list.count);
    struct call call = {.op = OP_KEYS, .body = &body, .deadline = limit_of(refresh), .once = refresh->accepts_cached};
    write_selector(&body, &refresh->selector);
    struct reply reply;
    CK_RV result = rpc_call(target->generation, &call, &reply);
    if (result == CKR_OK) result = take_page(refresh, &reply.body);
    reply_free(&reply);
    if (result != CKR_OK) return result;
    if (refresh->contents != EXCERPT) note_progress(target);
  } while (refresh->contents != UNCHANGED && refresh->list.count < refresh->total);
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

/* FNV-1a of a selector that has a name. */
static uint64_t hash_of(const struct selector *selector)
{
  const uint8_t *name = selector->name->pValue;
  uint64_t hash = 0xcbf29ce484222325 + ((uint64_t)selector->by << 32);
  for (size_t i = 0; i < selector->name->ulValueLen && i < SELECTOR_MAX; i++) hash = (hash ^ name[i]) * 0x100000001b3;
  return hash;
}

/* Needs the lock. */
static CK_RV store_excerpt(const struct refresh *refresh, struct token *token)
{
  if (memcmp(token->listed_revision, refresh->revision, REVISION_SIZE) == 0) return CKR_OK;
  memset(token->listed_revision, 0, REVISION_SIZE);
  if (refresh->selector.by == BY_HANDLE) list_forget_pair(&token->keys, refresh->selector.handle, refresh->number);
  if (!list_merge(&token->keys, &refresh->list, 0)) return out_of_memory();
  if (refresh->selector.by == BY_HANDLE || refresh->is_saved) return CKR_OK;
  /* Finding the cached objects that have lost this name would take a pass over the whole cache. */
  struct object *search = list_place(&token->searches, hash_of(&refresh->selector));
  if (search == NULL) return out_of_memory();
  if (search->request < refresh->number) search->request = refresh->number;
  return CKR_OK;
}

/* Needs the lock. */
static CK_RV store_list(struct refresh *refresh, struct token *token)
{
  uint64_t number = refresh->number;
  if (!refresh->is_saved) {
    token->was_live = true;
    token->is_silent = false;
  }
  if (number > token->answered) {
    token->answered = number;
    memcpy(token->revision, refresh->revision, REVISION_SIZE);
  }
  /* A newer list has already arrived. */
  if (token->listed >= number) return CKR_OK;
  if (refresh->contents == EXCERPT) return store_excerpt(refresh, token);
  if (refresh->contents == WHOLE) {
    /* Another thread may be about to use an object that is newer than this list. */
    bool is_newest = memcmp(token->revision, refresh->revision, REVISION_SIZE) == 0;
    if (!is_newest && !list_merge(&refresh->list, &token->keys, number)) return out_of_memory();
    list_clear(&token->searches);
    list_clear(&token->keys);
    token->keys = refresh->list;
    refresh->list = (struct object_list){0};
    memset(token->listed_revision, 0, REVISION_SIZE);
    if (is_newest) memcpy(token->listed_revision, refresh->revision, REVISION_SIZE);
  }
  token->listed = number;
  return CKR_OK;
}

/* Needs the lock, and releases it. */
static CK_RV fetch_and_store(struct refresh *refresh, struct token *token)
{
  uint64_t number = refresh->number = ++token->asked;
  if (clock_now() >= token->recent_until) {
    token->recent = number;
    token->recent_until = clock_now() + RECENT_MS;
  }
  bool is_reader = refresh->selector.by == BY_NOTHING;
  if (refresh->accepts_saved) memcpy(refresh->known, saved_prefix, sizeof saved_prefix);
  if (is_reader) {
    memcpy(refresh->known, token->listed_revision, REVISION_SIZE);
    token->readers++;
    token->progress_at = clock_now();
  }
  module_leave();

  CK_RV result = fetch(refresh);

  CK_RV entered = module_enter_again(refresh->target.generation);
  if (entered != CKR_OK) return entered;
  if (result == CKR_OK) result = store_list(refresh, token);
  if (is_unanswered(result)) token->is_silent = true;
  if (is_reader) token->readers--;
  if (is_reader && is_unanswered(result) && number > token->unanswered) token->unanswered = number;
  module_wake();
  return module_leave_with(result);
}

static CK_RV list_overdue(void)
{
  return REFUSE(CKR_DEVICE_ERROR, "the daemon did not send the list of objects in time: see the log of thsm-pkcs11d");
}

CK_RV keys_fetch(const struct target *target, const struct selector *selector, enum accepts accepts,
                 struct fetched *fetched)
{
  *fetched = (struct fetched){0};
  CK_RV result = module_enter_again(target->generation);
  if (result != CKR_OK) return result;
  struct token *token = &module.tokens[target->slot];
  struct refresh refresh = {.target = *target, .selector = *selector};
  /* Any request sent from now on reflects all earlier changes. */
  uint64_t wanted = token->asked + 1;
  bool is_current = token->answered >= token->needed;
  refresh.accepts_cached = accepts == ACCEPTS_CACHED && token->answered > 0 && (is_current || selector->by == BY_HANDLE);
  refresh.accepts_saved = accepts != ACCEPTS_NOTHING && is_current && selector->name != NULL && !token_is_complete(token);
  if (selector->name != NULL) fetched->since = list_request(&token->searches, hash_of(selector));
  /* The daemon's file may lack what the cluster has sent. If it has sent nothing, a pass over the cache is needless. */
  bool was_live = token->was_live;
  /* Threads that need the whole list share one request. */
  if (refresh.selector.by != BY_NOTHING || must_fetch(&refresh, wanted)) {
    result = fetch_and_store(&refresh, token);
    fetched->is_live = result == CKR_OK && !refresh.is_saved;
    fetched->is_excerpt = result == CKR_OK && refresh.contents == EXCERPT && !(refresh.is_saved && was_live);
    fetched->list = refresh.list;
  } else {
    if (module.generation != target->generation) result = finalized_meanwhile();
    else if (!is_settled(&refresh, wanted)) result = list_overdue();
    fetched->is_live = token->listed >= wanted;
    module_leave();
  }
  return refresh.accepts_cached && is_unanswered(result) ? CKR_OK : result;
}

uint64_t keys_recent(const struct token *token, const struct selector *selector)
{
  uint64_t request = list_request(&token->searches, hash_of(selector));
  return clock_now() < token->recent_until && request >= token->recent && request >= token->needed ? request : 0;
}

CK_RV keys_refresh(const struct target *target, CK_OBJECT_HANDLE handle, enum accepts accepts)
{
  struct fetched fetched;
  CK_RV result = keys_fetch(target, &(struct selector){.by = BY_HANDLE, .handle = handle}, accepts, &fetched);
  list_clear(&fetched.list);
  return result;
}
