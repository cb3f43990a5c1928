#include "rpc.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "clock.h"
#include "hello.h"
#include "log.h"
#include "outage.h"
#include "pool.h"
#include "refusal.h"
#include "socket.h"

enum { FRAME_MAX = 1024 * 1024, REPLY_HEADER = 9 };
/* A starting daemon sets its socket's mode shortly after creating it, so a denied connect is retried. */
enum { DENIED_MS = 5000 };
/* The wait for the first reply or keepalive during a known outage. */
enum { BRIEF_MS = 3000 };
enum { DELAY_FIRST_MS = 20, DELAY_MAX_MS = 500 };
enum { DAEMON_REASON_MAX = 500 };
enum kind { KIND_FINAL = 0, KIND_WORKING = 1, KIND_RETRY = 2 };
enum outcome { ANSWERED, ASKED_TO_RETRY, BROKEN, SILENT, WITHOUT_MEMORY };

static atomic_uint next_id;
static atomic_bool outage;

void reply_free(struct reply *reply)
{
  if (reply->frame != NULL) explicit_bzero(reply->frame, reply->size);
  free(reply->frame);
  reply->frame = NULL;
}

CK_RV rpc_malformed(void)
{
  return REFUSE(CKR_DEVICE_ERROR, "the daemon's reply does not follow the protocol: check socket in pkcs11.conf");
}

static void note_malformed(void) { notice("the daemon's reply does not follow the protocol; closing the connection"); }

static enum io send_request(int fd, uint32_t id, const struct call *call)
{
  /* The daemon gives up a little earlier, so that its own error arrives instead of silence. */
  int64_t left = call->deadline - clock_now();
  left = left > 0 ? left - left / 16 : 0;
  uint8_t header[13];
  struct writer writer = writer_over(header, sizeof header);
  write_u32(&writer, (uint32_t)(sizeof header - 4 + call->body->size));
  write_u32(&writer, id);
  write_u8(&writer, (uint8_t)call->op);
  write_u32(&writer, (uint32_t)left);
  struct iovec pieces[2] = {{.iov_base = header, .iov_len = sizeof header},
                            {.iov_base = call->body->start, .iov_len = call->body->size}};
  return socket_send(fd, pieces, 2, call->deadline);
}

static enum io receive_frame(int fd, struct reply *reply, int64_t silence_ms, int64_t deadline)
{
  int64_t limit = clock_now() + silence_ms;
  if (deadline < limit) limit = deadline;
  uint8_t length[4];
  enum io state = socket_receive(fd, length, sizeof length, limit);
  if (state != IO_OK) return state;
  struct reader reader = reader_over(length, sizeof length);
  reply->size = read_u32(&reader);
  if (reply->size < REPLY_HEADER || reply->size > FRAME_MAX) {
    note_malformed();
    return IO_BROKEN;
  }
  reply->frame = malloc(reply->size);
  if (reply->frame == NULL) return IO_MEMORY;
  return socket_receive(fd, reply->frame, reply->size, limit);
}

static enum outcome failed(enum io state)
{
  return state == IO_TIMEOUT ? SILENT : state == IO_MEMORY ? WITHOUT_MEMORY : BROKEN;
}

static enum outcome exchange(int fd, const struct call *call, int64_t silence_ms, struct reply *reply, CK_RV *code)
{
  uint32_t id = atomic_fetch_add(&next_id, 1) + 1;
  enum io state = send_request(fd, id, call);
  while (state == IO_OK) {
    reply_free(reply);
    state = receive_frame(fd, reply, silence_ms, call->deadline);
    if (state != IO_OK) break;
    reply->body = reader_over(reply->frame, reply->size);
    uint32_t answered = read_u32(&reply->body);
    uint8_t kind = read_u8(&reply->body);
    *code = read_u32(&reply->body);
    if (answered != id || kind > KIND_RETRY) {
      note_malformed();
      return BROKEN;
    }
    if (kind != KIND_WORKING) return kind == KIND_FINAL ? ANSWERED : ASKED_TO_RETRY;
    /* If keepalives arrive faster than they are read, no read blocks, so the deadline needs its own check. */
    if (clock_now() >= call->deadline) return SILENT;
    silence_ms = SILENCE_MS;
  }
  return failed(state);
}

static int seconds_from(int64_t start, const struct call *call) { return (int)((call->deadline - start + 500) / 1000); }

/* `error` is the errno of the failed connect, or 0 if the daemon was connected but silent. */
static void note_outage(const struct call *call, int64_t start, int error)
{
  if (atomic_exchange(&outage, true)) return;
  int seconds = seconds_from(start, call);
  if (error == 0) log_line("the daemon or its cluster does not answer; calls wait up to %d s", seconds);
  else log_line("cannot connect to the daemon's socket: %s; calls wait up to %d s", strerror(error), seconds);
}

static void note_answer(const struct call *call, CK_RV code)
{
  /* The daemon checks the login before it contacts the cluster, so that code does not prove a recovery. */
  if (code != CKR_USER_NOT_LOGGED_IN) outage_over(call->op);
  if (atomic_load(&outage) && atomic_exchange(&outage, false)) log_line("the daemon answers again");
}

/* Whether access to the socket has been denied for DENIED_MS. */
static bool stays_denied(enum acquired acquired, int64_t *since)
{
  if (acquired != ACQUIRE_DENIED) *since = 0;
  else if (*since == 0) *since = clock_now();
  return *since != 0 && clock_now() - *since >= DENIED_MS;
}

static CK_RV full(void)
{
  return REFUSE(CKR_DEVICE_MEMORY, "the daemon accepts no more connections: see maxConnectionsPerApplication, "
                "maxConnectionsPerUser and maxConnections in pkcs11d.toml");
}

static CK_RV unavailable(void)
{
  return REFUSE(CKR_DEVICE_ERROR, "the daemon or its cluster is unavailable: run thsm doctor");
}

static CK_RV give_up(const struct call *call, int64_t start, bool is_denied)
{
  bool is_known = outage_is_known(call->op);
  outage_given_up(call->op);
  if (is_denied) {
    return REFUSE(CKR_DEVICE_ERROR, "this process may not connect to the daemon's socket: add its user to the socket's "
                  "group, and see socketMode in pkcs11d.toml");
  }
  /* Not rate-limited: each outage has this line once. */
  if (!is_known) {
    log_line("no answer within %d s: operation %d failed; further calls of this type fail immediately until the "
             "daemon answers",
             seconds_from(start, call), (int)call->op);
  }
  return unavailable();
}

/* The daemon may or may not have executed the request. */
static CK_RV unrepeatable(void)
{
  return REFUSE(CKR_DEVICE_ERROR,
                "the connection to the daemon broke during a call with a PIN, which is not resent: see the daemon's log");
}

static CK_RV refused_by_daemon(CK_RV code, struct reader *body)
{
  if (code == CKR_SIGNATURE_INVALID) return ANSWER(CKR_SIGNATURE_INVALID);
  struct bytes given = read_bytes(body);
  if (given.size == 0) return REFUSE(code, "the daemon could not complete the request: see the log of thsm-pkcs11d");
  char reason[DAEMON_REASON_MAX + 1] = "";
  for (size_t i = 0; i < given.size && i < DAEMON_REASON_MAX; i++) {
    reason[i] = given.data[i] >= ' ' && given.data[i] <= '~' ? (char)given.data[i] : '?';
  }
  return REFUSE(code, "the daemon refused the request: %s", reason);
}

CK_RV rpc_call(uint64_t generation, struct call *call, struct reply *reply)
{
  int64_t start = clock_now();
  int64_t delay = DELAY_FIRST_MS;
  int64_t denied_since = 0;
  *reply = (struct reply){0};
  call->resent = false;
  if (start >= call->deadline) {
    return REFUSE(CKR_DEVICE_ERROR,
                  "the call's earlier steps used up its time: see the log of thsm-pkcs11d, and timeout in pkcs11.conf");
  }

  for (unsigned copies = 0;;) {
    struct connection connection;
    CK_RV code = CKR_OK;
    bool is_known = outage_is_known(call->op);
    int64_t silence_ms = is_known ? BRIEF_MS : SILENCE_MS;
    enum acquired acquired = pool_acquire(generation, !call->once, silence_ms, call->deadline, &connection);
    if (acquired == ACQUIRE_CLOSED) return finalized_meanwhile();
    if (acquired == ACQUIRE_INCOMPATIBLE) {
      return REFUSE(CKR_DEVICE_ERROR, "the daemon does not accept this user or this module: check peers in pkcs11d.toml, "
                    "and that both are of the same release");
    }
    if (acquired == ACQUIRE_BUSY) return full();
    if (stays_denied(acquired, &denied_since)) return give_up(call, start, true);
    bool is_stale = false;
    if (acquired == ACQUIRED) {
      enum outcome outcome = exchange(connection.fd, call, silence_ms, reply, &code);
      if (outcome == ANSWERED || outcome == ASKED_TO_RETRY) pool_release(&connection);
      else pool_discard(&connection);
      if (outcome == WITHOUT_MEMORY) return out_of_memory();
      if (outcome == ANSWERED) {
        note_answer(call, code);
        return code == CKR_OK ? code : refused_by_daemon(code, &reply->body);
      }
      reply_free(reply);
      if (outcome != ASKED_TO_RETRY && ++copies == call->copies) return unrepeatable();
      /* A broken pooled socket may belong to a previous daemon, so retry immediately. */
      is_stale = outcome == BROKEN && connection.reused && !call->resent;
      call->resent = true;
    }
    int64_t now = clock_now();
    /* These calls are optional and frequent, so their failure does not record an outage. */
    if (call->once) return unavailable();
    if (is_stale && !is_known && now < call->deadline) continue;
    note_outage(call, start, acquired == ACQUIRED ? 0 : connection.error);
    if (!outage_is_known(call->op)) clock_sleep(now + delay < call->deadline ? now + delay : call->deadline);
    if (clock_now() >= call->deadline || outage_is_known(call->op)) return give_up(call, start, false);
    delay = delay * 2 < DELAY_MAX_MS ? delay * 2 : DELAY_MAX_MS;
  }
}
