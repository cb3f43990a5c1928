/* Code shared by all cryptographic operations. A thread takes an operation from its session, works on it without
 * the lock, and gives it back. */
#pragma once

#include "module.h"
#include "wire.h"

/* Implements C_SignInit, C_VerifyInit, C_EncryptInit and C_DecryptInit. */
CK_RV operation_start(CK_SESSION_HANDLE handle, const CK_MECHANISM *mechanism, CK_OBJECT_HANDLE key, CK_FLAGS purpose);
/* C_DigestInit. */
CK_RV operation_start_digest(CK_SESSION_HANDLE handle, const CK_MECHANISM *mechanism);

/* One thread's copy of an operation, with its origin. */
struct work {
  struct operation operation;
  CK_SESSION_HANDLE session;
  CK_FLAGS purpose;
  struct target target;
};

/* Takes the lock for an operation's next call, and holds it only on CKR_OK. `whole` marks a single-part call such
 * as C_Sign, which cannot follow an Update. */
CK_RV operation_enter(CK_SESSION_HANDLE handle, CK_FLAGS purpose, bool whole, struct session **session,
                      struct operation **operation);
/* Ends the operation and releases the lock. Every failure ends it, except one that returns a required length
 * (v2.40 sections 5.8 to 5.13). */
CK_RV operation_fail(struct operation *operation, CK_RV result);
/* Gives this thread exclusive use of the operation, and releases the lock. */
void operation_take(struct session *session, CK_FLAGS purpose, struct work *work);
/* Stores the operation back in its session, active or ended, and returns `result`. Call it without the lock. */
CK_RV operation_give_back(struct work *work, CK_RV result);

/* Implements C_SignUpdate, C_VerifyUpdate and C_DigestUpdate. */
CK_RV operation_update(CK_SESSION_HANDLE handle, CK_FLAGS purpose, const uint8_t *part, size_t size);
/* Appends input. Returns CKR_DATA_LEN_RANGE if it is too long for a mechanism that does not hash. */
CK_RV operation_feed(struct operation *operation, const uint8_t *data, size_t size);
/* Finishes the input, so that operation_write() can send it. */
CK_RV operation_end_input(struct operation *operation);
/* Writes mechanism, hash, salt, data and any preimage for SIGN and VERIFY. The second function bounds their size. */
void operation_write(const struct operation *operation, struct writer *body);
size_t operation_encoded_max(const struct operation *operation);
