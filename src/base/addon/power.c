/*
 * JavaScript bindings of montgomery.c:
 *   montgomeryBits(length) → log2(R), or 0 if the processor or the length is unsupported;
 *   power(modulus, rSquared, exponent, number) → whether the base in `number` was replaced by its power.
 */
#include "functions.h"
#include "montgomery.h"

static size_t supported_bits(size_t length) { return montgomery_is_possible() ? montgomery_bits(length) : 0; }

napi_value power_bits(napi_env env, napi_callback_info info)
{
  napi_value argument, result = NULL;
  size_t count = 1;
  uint32_t length = 0;
  if (napi_get_cb_info(env, info, &count, &argument, NULL, NULL) != napi_ok) return NULL;
  if (napi_get_value_uint32(env, argument, &length) != napi_ok) length = 0;
  return napi_create_uint32(env, (uint32_t)supported_bits(length), &result) == napi_ok ? result : NULL;
}

/* Returns the length, or 0 if the value is not a Uint8Array. */
static size_t bytes_of(napi_env env, napi_value value, uint8_t **bytes)
{
  napi_typedarray_type type;
  size_t length = 0;
  void *data = NULL;
  if (napi_get_typedarray_info(env, value, &type, &length, &data, NULL, NULL) != napi_ok) return 0;
  *bytes = data;
  return type == napi_uint8_array ? length : 0;
}

napi_value power(napi_env env, napi_callback_info info)
{
  napi_value arguments[4], result = NULL;
  size_t count = 4;
  uint8_t *modulus = NULL, *r_squared = NULL, *exponent = NULL, *number = NULL;
  if (napi_get_cb_info(env, info, &count, arguments, NULL, NULL) != napi_ok) return NULL;
  const size_t length = bytes_of(env, arguments[0], &modulus), exponent_length = bytes_of(env, arguments[2], &exponent);
  const bool good = supported_bits(length) > 0 && exponent_length > 0 && modulus[length - 1] % 2 == 1 &&
                    bytes_of(env, arguments[1], &r_squared) == length && bytes_of(env, arguments[3], &number) == length;
  if (good) montgomery_power(&(struct power){length, modulus, r_squared, exponent, exponent_length, number});
  return napi_get_boolean(env, good, &result) == napi_ok ? result : NULL;
}
