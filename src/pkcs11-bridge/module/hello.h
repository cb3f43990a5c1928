/* The first two frames of a connection (docs/reference/pkcs11-protocol.md, "Hello"). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum { HELLO_APPLICATION_SIZE = 16 };

/* A daemon that is silent for this long is considered dead. During a call it sends a keepalive each second. */
enum { SILENCE_MS = 10000 };

enum greeting { GREETING_WELCOME, GREETING_NONE, GREETING_BUSY, GREETING_INCOMPATIBLE };

/* The only feature bit of the daemon that depends on its configuration. */
enum { FEATURE_IMPORT = 32 };

enum greeting hello(int fd, const uint8_t application[HELLO_APPLICATION_SIZE], int64_t silence_ms, int64_t deadline);
/* Whether the most recently connected daemon allows imports. False before the first connection. */
bool hello_allows_import(void);
