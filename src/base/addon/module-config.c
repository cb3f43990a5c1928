/*
 * moduleConfig() → {path, why} or {path, socket, tokens}: the PKCS#11 module's configuration. It uses the
 * module's own parser, so a check gives the same result as the module.
 */
#include "../../pkcs11-bridge/module/config.h"

#include "functions.h"

static bool set_text(napi_env env, napi_value object, const char *name, const char *text)
{
  napi_value value;
  return napi_create_string_utf8(env, text, NAPI_AUTO_LENGTH, &value) == napi_ok &&
         napi_set_named_property(env, object, name, value) == napi_ok;
}

static bool set_tokens(napi_env env, napi_value object, const struct config *config)
{
  napi_value list, name;
  if (napi_create_array(env, &list) != napi_ok) return false;
  for (uint32_t i = 0; i < config->token_count; i++) {
    if (napi_create_string_utf8(env, config->tokens[i], NAPI_AUTO_LENGTH, &name) != napi_ok) return false;
    if (napi_set_element(env, list, i, name) != napi_ok) return false;
  }
  return napi_set_named_property(env, object, "tokens", list) == napi_ok;
}

napi_value module_config(napi_env env, napi_callback_info info)
{
  (void)info;
  struct config config;
  char why[CONFIG_WHY_MAX];
  napi_value object;
  if (napi_create_object(env, &object) != napi_ok) return NULL;
  config_open();
  bool good = config_load(&config, why) ? set_text(env, object, "socket", config.socket) && set_tokens(env, object, &config)
                                        : set_text(env, object, "why", why);
  return good && set_text(env, object, "path", config_path()) ? object : NULL;
}
