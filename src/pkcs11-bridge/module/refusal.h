/*
 * Applications show their users no more than a return value, so the module logs why a call failed. Every return value
 * other than CKR_OK originates in REFUSE() or ANSWER(). test/pkcs11-bridge/refusal-paths.test.ts enforces this, and
 * reaches every REFUSE().
 */
#pragma once

#include "pkcs11.h"

enum { REASON_MAX = 640 };

/* The outcome of one call of the application, on the stack of its entry point. */
struct refusal {
  CK_RV code;
  const char *format; /* NULL for an ANSWER() */
  char reason[REASON_MAX];
};

void refusal_begin(struct refusal *refusal);
/* Logs the reason for `result`, outside the module's lock, and returns `result`. */
CK_RV refusal_end(struct refusal *refusal, const char *function, CK_RV result);
void refusal_record(CK_RV code, const char *format, ...) __attribute__((format(printf, 2, 3)));
void refusal_record_answer(CK_RV code);

/*
 * Evaluates to `code`. The reason states what was requested, why that fails, and what works. It is logged only if the
 * application receives this code. It must contain no PIN, key, label or data.
 */
#define REFUSE(code, ...) (refusal_record(code, __VA_ARGS__), (CK_RV)(code))
/* Evaluates to `code`, a normal answer of the protocol such as a required length. Nothing is logged. */
#define ANSWER(code) (refusal_record_answer(code), (CK_RV)(code))
/* Returns the result of `call` from the calling function, unless it is CKR_OK. It releases no lock. */
#define TRY(call) \
  do { \
    CK_RV tried = (call); \
    if (tried != CKR_OK) return tried; \
  } while (0)

/* Logs that a successful call did less than was requested. The same rate limit applies. */
void notice(const char *format, ...) __attribute__((format(printf, 1, 2)));

static inline CK_RV null_argument(const char *what)
{
  return REFUSE(CKR_ARGUMENTS_BAD, "the application passed NULL for %s", what);
}

static inline CK_RV out_of_memory(void) { return REFUSE(CKR_HOST_MEMORY, "the application's process is out of memory"); }

static inline CK_RV no_randomness(void)
{
  return REFUSE(CKR_FUNCTION_FAILED, "getrandom() failed: allow this system call in the application's sandbox");
}

static inline CK_RV needs_login(void)
{
  return REFUSE(CKR_USER_NOT_LOGGED_IN, "this call needs a login: configure the application with the token's PIN");
}

static inline CK_RV needs_writable_session(void)
{
  return REFUSE(CKR_SESSION_READ_ONLY, "this call changes the token, so it needs a session with CKF_RW_SESSION");
}

static inline CK_RV finalized_meanwhile(void)
{
  return REFUSE(CKR_CRYPTOKI_NOT_INITIALIZED, "another thread called C_Finalize during this call");
}
