/* The module's configuration file: `key = value` lines. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

enum {
  CONFIG_TOKENS_MAX = 64,
  CONFIG_LABEL_MAX = 32,   /* CK_TOKEN_INFO.label */
  CONFIG_SOCKET_MAX = 107, /* sockaddr_un.sun_path less its NUL */
  CONFIG_WHY_MAX = 480
};

struct config {
  char socket[CONFIG_SOCKET_MAX + 1];
  unsigned timeout_ms;
  unsigned keygen_timeout_ms;
  size_t token_count;
  char tokens[CONFIG_TOKENS_MAX][CONFIG_LABEL_MAX + 1];
};

/* Reads the environment. Call it early: getenv() is unsafe while another thread changes the environment. */
void config_open(void);
const char *config_path(void);
/* Fills `config` from $THSM_PKCS11_CONF or /etc/thsm/pkcs11.conf. Returns false if the file is missing or
 * invalid. Then `why` has the file, line and problem, and `config` has no tokens. */
bool config_load(struct config *config, char why[CONFIG_WHY_MAX]);
