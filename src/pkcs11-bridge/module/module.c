#include "module.h"

#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "clock.h"
#include "log.h"
#include "pool.h"
#include "secret.h"

struct module module;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_once_t once = PTHREAD_ONCE_INIT;
static pthread_cond_t changed;
static uint64_t last_generation;
static atomic_int owner; /* the process that owns this state; 0 before the first call */

/* A forked child must not use the parent's sessions, sockets or login (section 6.6.1). Their memory is leaked,
 * because another thread may have been changing it during the fork. */
static void forget_parent(void)
{
  static const pthread_mutex_t fresh = PTHREAD_MUTEX_INITIALIZER;
  pool_abandon_in_child();
  secret_wipe();
  session_abandon();
  memset(&module, 0, sizeof module);
  lock = fresh;
  clock_condition(&changed);
}

/* Runs even if the module is not initialized: another thread may have held a lock in a failing call. */
static void after_fork_in_child(void)
{
  int state;
  (void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
  forget_parent();
  atomic_store(&owner, getpid());
  (void)pthread_setcancelstate(state, NULL);
}

static void prepare_process(void)
{
  clock_condition(&changed);
  (void)pthread_atfork(pool_before_fork, pool_after_fork_in_parent, after_fork_in_child);
}

/* Some children come from clone() without fork handlers. */
static void check_process(void)
{
  (void)pthread_once(&once, prepare_process);
  int here = getpid(), known = atomic_load(&owner);
  if (known == here) return;
  if (known != 0) forget_parent();
  atomic_store(&owner, here);
}

/* A missing or invalid file results in no slots, and C_Initialize succeeds. GnuTLS permanently drops a module
 * that fails to initialize, but lists the slots again at each use. */
static CK_RV load_config(void)
{
  static bool complained;
  char why[CONFIG_WHY_MAX];
  if (!config_load(&module.config, why)) {
    if (!complained) log_line("no slots: %s", why);
    complained = true;
  }
  return pool_open(module.generation, module.config.socket) ? CKR_OK : no_randomness();
}

CK_RV module_start(void)
{
  check_process();
  (void)pthread_mutex_lock(&lock);
  if (module.generation != 0) return module_leave_with(ANSWER(CKR_CRYPTOKI_ALREADY_INITIALIZED));
  if (!secret_open()) return module_leave_with(out_of_memory());
  module.generation = ++last_generation;
  log_open();
  config_open();
  CK_RV result = load_config();
  if (result != CKR_OK) module.generation = 0;
  return module_leave_with(result);
}

void module_retry_config(void)
{
  if (module.config.token_count == 0) (void)load_config();
}

CK_RV module_stop(void)
{
  TRY(module_enter());
  pool_close();
  session_close_all();
  for (size_t i = 0; i < CONFIG_TOKENS_MAX; i++) token_clear(&module.tokens[i]);
  secret_wipe();
  module.generation = 0;
  module_wake();
  return module_leave_with(CKR_OK);
}

CK_RV module_enter(void)
{
  check_process();
  (void)pthread_mutex_lock(&lock);
  if (module.generation != 0) return CKR_OK;
  return module_leave_with(REFUSE(CKR_CRYPTOKI_NOT_INITIALIZED,
                                  "the module is not initialized: call C_Initialize first, also in a forked child"));
}

CK_RV module_enter_again(uint64_t generation)
{
  if (module_enter() != CKR_OK) return finalized_meanwhile();
  return module.generation == generation ? CKR_OK : module_leave_with(finalized_meanwhile());
}

CK_RV module_enter_session(CK_SESSION_HANDLE handle, struct session **session)
{
  TRY(module_enter());
  *session = session_find(handle);
  if (*session != NULL) return CKR_OK;
  return module_leave_with(REFUSE(CKR_SESSION_HANDLE_INVALID,
                                  "the session is closed, or was never opened: open one with C_OpenSession"));
}

CK_RV module_check_session(CK_SESSION_HANDLE handle)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  return module_leave_with(CKR_OK);
}

CK_RV module_enter_slot(CK_SLOT_ID slot)
{
  TRY(module_enter());
  if (slot < module.config.token_count) return CKR_OK;
  return module_leave_with(REFUSE(CKR_SLOT_ID_INVALID,
                                  "there is no slot %lu: pkcs11.conf has %zu tokens, whose slots are numbered from 0",
                                  slot, module.config.token_count));
}

void module_leave(void) { (void)pthread_mutex_unlock(&lock); }

CK_RV module_leave_with(CK_RV result)
{
  module_leave();
  return result;
}

void module_wait(int64_t until) { clock_wait(&changed, &lock, until); }

void module_wake(void) { (void)pthread_cond_broadcast(&changed); }

struct target module_target(CK_SLOT_ID slot)
{
  struct target target = {.generation = module.generation, .slot = slot};
  target.deadline = clock_now() + module.config.timeout_ms;
  memcpy(target.label, module.config.tokens[slot], sizeof target.label);
  return target;
}

int64_t target_within(const struct target *target, int64_t ms)
{
  int64_t soon = clock_now() + ms;
  return soon < target->deadline ? soon : target->deadline;
}

void module_forget_pin_flags(uint64_t generation)
{
  if (module_enter_again(generation) != CKR_OK) return;
  for (size_t i = 0; i < module.config.token_count; i++) module.tokens[i].pin_flags_until = 0;
  module_leave();
}

void module_forget_login(CK_SLOT_ID slot)
{
  module.tokens[slot].logged_in = false;
  module.tokens[slot].code_size = 0;
  token_drop_private(&module.tokens[slot]);
  explicit_bzero(secret_ticket(slot), TICKET_SIZE);
  explicit_bzero(secret_code(slot), CODE_MAX);
}
