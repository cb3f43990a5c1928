/* The first two frames of a connection (docs/reference/pkcs11-protocol.md, "Hello"). */
#ifndef THSM_HELLO_H
#define THSM_HELLO_H

#include <stdbool.h>
#include <stdint.h>

enum { HELLO_APPLICATION_SIZE = 16 };

/* A daemon that is silent for this long is considered dead. During a call it sends a keepalive each second. */
enum { SILENCE_MS = 10000 };

enum greeting { GREETING_WELCOME, GREETING_NONE, GREETING_BUSY, GREETING_INCOMPATIBLE };

/* Optional features of a daemon within this protocol version. A curve's feature includes its ops. */
enum { FEATURE_PAIRS = 1, FEATURE_P256 = 2, FEATURE_ED25519 = 4, FEATURE_UNDESTROYABLE = 8 };
/* FEATURE_IMPORT depends on the daemon's configuration. docs/reference/pkcs11-protocol.md lists what each feature includes. */
enum { FEATURE_TEMPLATES = 16, FEATURE_IMPORT = 32, FEATURE_P384 = 64, FEATURE_INDEX = 256 };

enum greeting hello(int fd, const uint8_t application[HELLO_APPLICATION_SIZE], int64_t silence_ms, int64_t deadline);
/* Whether the most recently connected daemon has the feature. True before the first connection. */
bool hello_offers(uint32_t feature);
bool hello_completed(void);

#endif
