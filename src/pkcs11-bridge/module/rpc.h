/* One call to the daemon, over any number of connections, until an answer or the deadline. */
#pragma once

#include "pkcs11.h"
#include "wire.h"

enum op {
  OP_LOGIN = 1,
  OP_RESUME = 2,
  OP_LOGOUT = 3,
  OP_KEYS = 4,
  OP_SIGN = 5,
  OP_VERIFY = 6,
  OP_DESTROY = 8,
  OP_DECRYPT = 9,
  OP_ENCRYPT = 10,
  OP_RELABEL = 11,
  OP_STORE = 12,
  OP_SET_PIN = 13,
  OP_NOTE = 14,
  OP_PIN_STATE = 15,
  OP_CHECK_CODE = 16,
  OP_RESET_PIN = 17,
  OP_END_SESSION = 19,
  OP_VERIFY_ON_CURVE = 21,
  OP_GENERATE_RESTRICTED = 22,
  OP_KEEP = 23,
  OP_IMPORT = 24, /* with FEATURE_IMPORT */
  OP_COUNT
};

struct call {
  enum op op;
  const struct writer *body;
  int64_t deadline; /* of the application's whole call, by clock_now(); it bounds all waits and retries */
  unsigned copies;  /* maximum number of transmissions, or 0 for no limit; failed connects do not count */
  bool once;        /* a broken or missing connection ends the call: no redial */
  bool resent;      /* out: an earlier copy of the request may have been executed */
};

/* A login is resent once, to survive a daemon restart. A daemon that crashes on each PIN gets no more copies. */
enum { PIN_COPIES = 2 };

struct reply {
  uint8_t *frame;
  size_t size;
  struct reader body;
};

/* Returns the daemon's result code and reply. Always call reply_free() afterwards. After a call has timed out,
 * further calls with its op try only once. Without a reply, returns CKR_DEVICE_ERROR, CKR_DEVICE_MEMORY (no free
 * connection), CKR_HOST_MEMORY, or CKR_CRYPTOKI_NOT_INITIALIZED after a C_Finalize. */
CK_RV rpc_call(uint64_t generation, struct call *call, struct reply *reply);
/* Wipes and frees: a reply may hold a ticket. */
void reply_free(struct reply *reply);
/* For replies that do not parse: the refusal, CKR_DEVICE_ERROR. */
CK_RV rpc_malformed(void);
