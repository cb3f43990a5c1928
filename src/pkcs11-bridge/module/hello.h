/* The first two frames of a connection (docs/pkcs11-protocol.md, "Hello"). */
#ifndef THSM_HELLO_H
#define THSM_HELLO_H

#include <stdbool.h>
#include <stdint.h>

enum { HELLO_APPLICATION_SIZE = 16 };

/* A daemon that is silent for this long is taken for dead: it sends a sign of life each second. */
enum { SILENCE_MS = 10000 };

enum greeting { GREETING_WELCOME, GREETING_NONE, GREETING_BUSY, GREETING_INCOMPATIBLE };

/* What a daemon may have beyond the first one of its protocol version. With a curve come the ops for it. */
enum { FEATURE_PAIRS = 1, FEATURE_P256 = 2, FEATURE_ED25519 = 4, FEATURE_UNDESTROYABLE = 8 };
/* FEATURE_IMPORT depends on the daemon's configuration. docs/pkcs11-protocol.md lists what each feature includes. */
enum { FEATURE_TEMPLATES = 16, FEATURE_IMPORT = 32 };

enum greeting hello(int fd, const uint8_t application[HELLO_APPLICATION_SIZE], int64_t silence_ms, int64_t deadline);
/* Whether the daemon that was connected to last has it. Before there was one, it has all that this module knows. */
bool hello_offers(uint32_t feature);
bool hello_was_said(void);

#endif
