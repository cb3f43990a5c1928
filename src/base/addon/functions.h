/* The addon's functions that have files of their own. */
#ifndef THSM_ADDON_FUNCTIONS_H
#define THSM_ADDON_FUNCTIONS_H

#include <node_api.h>

napi_value module_config(napi_env env, napi_callback_info info);
napi_value power(napi_env env, napi_callback_info info);
napi_value power_bits(napi_env env, napi_callback_info info);

#endif
