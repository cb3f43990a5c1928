/* PKCS#11 sessions. The daemon holds none of their state. All functions need the module's lock. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "hash.h"
#include "mechanism.h"
#include "pkcs11.h"

enum { MODULUS_MAX = 512, EXPONENT_MAX = 8, PUBLIC_KEY_MAX = 2 + MODULUS_MAX + 2 + EXPONENT_MAX };
/* Bytes of an Ed25519 message or a preimage. The nodes sign 64 KiB, and a length in the daemon's protocol has 16 bits. */
enum { MESSAGE_MAX = 65535 };

/* TAKEN: a thread is working on the operation outside the lock. */
enum stage { STAGE_NONE, STAGE_READY, STAGE_UPDATED, STAGE_TAKEN };

/* The state of a cryptographic operation from Init to its end. A digest has no key. */
struct operation {
  enum stage stage;
  struct mechanism mechanism;
  CK_OBJECT_HANDLE key;
  uint8_t public_key[PUBLIC_KEY_MAX]; /* as VERIFY and ENCRYPT send it */
  size_t public_key_size;
  size_t signature_size;        /* the length of a ciphertext, too */
  struct hash hash;             /* when the mechanism hashes, else `data` */
  uint8_t data[MODULUS_MAX];
  size_t data_size;
  uint8_t *message;             /* instead of `data` when a whole document is signed; owned */
  size_t message_size;
  bool sends_preimage;          /* `message` is sent after its digest in `data` */
};

struct find {
  bool active;
  CK_OBJECT_HANDLE *handles;
  size_t count;
  size_t next;
};

struct session {
  CK_SESSION_HANDLE handle;
  CK_SLOT_ID slot;
  bool writable;
  bool has_keys; /* whether the daemon has session keys to destroy on close */
  struct find find;
  struct operation sign;
  struct operation verify;
  struct operation encrypt;
  struct operation decrypt;
  struct operation digest;
};

/* A new session, or NULL with CKR_SESSION_COUNT or CKR_HOST_MEMORY in `result`. */
struct session *session_open(CK_SLOT_ID slot, bool writable, CK_RV *result);
/* NULL unless the handle belongs to an open session. Handles are never reused. */
struct session *session_find(CK_SESSION_HANDLE handle);
void session_close(struct session *session);
/* NULL if the slot has no session. */
struct session *session_first(CK_SLOT_ID slot);
/* Open sessions of a slot, and how many of them are read-write. */
void session_count(CK_SLOT_ID slot, CK_ULONG *open, CK_ULONG *writable);
void session_close_all(void);
/* In a forked child: forgets the sessions without touching what another thread was changing. */
void session_abandon(void);
