/* The JavaScript bindings of operations.h and handles.h. base/native/elliptic.ts describes them. */
#include <node_api.h>
#include <stdlib.h>

#include "handles.h"
#include "locked.h"
#include "operations.h"

enum { MAX_NAME = 24, VALUES = 3 + MAX_ARGUMENTS };

struct call {
  char operation[MAX_NAME], curve[MAX_NAME];
  bytes out, in[MAX_ARGUMENTS];
  /* Whether the argument is a copy of a handle's secret. */
  bool is_copy[MAX_ARGUMENTS];
  int status;
};

/* A call on libuv's thread pool. The references keep its buffers alive. */
struct job {
  struct call call;
  napi_ref references[VALUES];
  napi_deferred deferred;
  napi_async_work work;
};

/* The address of empty arguments, because memcpy must not be given NULL. */
static uint8_t nothing[1];

static bool read_bytes(napi_env env, napi_value value, bytes *result)
{
  napi_typedarray_type type;
  size_t length = 0;
  void *data = NULL;
  if (napi_get_typedarray_info(env, value, &type, &length, &data, NULL, NULL) != napi_ok || type != napi_uint8_array) return false;
  *result = (bytes){length == 0 ? nothing : data, length};
  return true;
}

static napi_value number(napi_env env, int64_t value)
{
  napi_value result = NULL;
  return napi_create_int64(env, value, &result) == napi_ok ? result : NULL;
}

static napi_value first_argument(napi_env env, napi_callback_info info)
{
  napi_value argument = NULL;
  size_t count = 1;
  return napi_get_cb_info(env, info, &count, &argument, NULL, NULL) == napi_ok ? argument : NULL;
}

/* 0, which is no handle, unless the value is a number. */
static int64_t handle_in(napi_env env, napi_value value)
{
  int64_t handle = 0;
  return napi_get_value_int64(env, value, &handle) == napi_ok ? handle : 0;
}

static int read_call(napi_env env, napi_callback_info info, napi_value values[VALUES], struct call *call)
{
  size_t count = VALUES;
  if (napi_get_cb_info(env, info, &count, values, NULL, NULL) != napi_ok || count > VALUES ||
      napi_get_value_string_utf8(env, values[0], call->operation, MAX_NAME, NULL) != napi_ok ||
      napi_get_value_string_utf8(env, values[1], call->curve, MAX_NAME, NULL) != napi_ok || !read_bytes(env, values[2], &call->out))
    return FAILED;
  for (size_t i = 0; i < MAX_ARGUMENTS; i++) {
    call->in[i] = (bytes){nothing, 0};
    if (3 + i >= count || read_bytes(env, values[3 + i], &call->in[i])) continue;
    const int64_t handle = handle_in(env, values[3 + i]);
    if (handle == 0) return FAILED;
    call->is_copy[i] = true;
    if ((call->in[i].at = handle_copy(handle, &call->in[i].length)) == NULL) return ERASED;
  }
  return DONE;
}

static void execute(napi_env env, void *data)
{
  (void)env;
  struct call *call = data;
  if (call->status == DONE) call->status = run_operation(call->operation, call->curve, call->out, call->in);
}

static napi_value end_call(napi_env env, struct call *call)
{
  for (size_t i = 0; i < MAX_ARGUMENTS; i++)
    if (call->is_copy[i]) locked_free(call->in[i].at, call->in[i].length);
  return number(env, call->status);
}

static napi_value run(napi_env env, napi_callback_info info)
{
  napi_value values[VALUES];
  struct call call = {0};
  call.status = read_call(env, info, values, &call);
  execute(env, &call);
  return end_call(env, &call);
}

static void complete(napi_env env, napi_status status, void *data)
{
  struct job *job = data;
  if (status != napi_ok) job->call.status = FAILED;
  napi_resolve_deferred(env, job->deferred, end_call(env, &job->call));
  for (size_t i = 0; i < VALUES; i++)
    if (job->references[i] != NULL) napi_delete_reference(env, job->references[i]);
  if (job->work != NULL) napi_delete_async_work(env, job->work);
  free(job);
}

static napi_value run_in_background(napi_env env, napi_callback_info info)
{
  napi_value values[VALUES] = {NULL}, promise;
  struct job *job = calloc(1, sizeof *job);
  if (job == NULL || napi_create_promise(env, &job->deferred, &promise) != napi_ok) {
    free(job);
    return number(env, FAILED);
  }
  job->call.status = read_call(env, info, values, &job->call);
  napi_status status = napi_ok;
  for (size_t i = 0; status == napi_ok && i < VALUES; i++) {
    bool is_array = false;
    status = napi_is_typedarray(env, values[i], &is_array);
    if (is_array) status = napi_create_reference(env, values[i], 1, &job->references[i]);
  }
  if (status == napi_ok) status = napi_create_async_work(env, NULL, values[0], execute, complete, job, &job->work);
  if (status == napi_ok) status = napi_queue_async_work(env, job->work);
  if (status != napi_ok) complete(env, status, job);
  return promise;
}

static napi_value hold(napi_env env, napi_callback_info info)
{
  bytes secret;
  const int64_t handle = read_bytes(env, first_argument(env, info), &secret) ? handle_create(env, secret.at, secret.length) : 0;
  wipe_temporaries();
  return number(env, handle);
}

static napi_value reveal(napi_env env, napi_callback_info info)
{
  size_t length = 0;
  uint8_t *copy = handle_copy(handle_in(env, first_argument(env, info)), &length);
  napi_value buffer = NULL;
  void *data = NULL;
  if (copy != NULL && napi_create_arraybuffer(env, length, &data, &buffer) == napi_ok && length > 0) memcpy(data, copy, length);
  locked_free(copy, length);
  wipe_temporaries();
  return buffer;
}

static napi_value erase(napi_env env, napi_callback_info info)
{
  handle_erase(handle_in(env, first_argument(env, info)));
  wipe_temporaries();
  return NULL;
}

static napi_value is_locked(napi_env env, napi_callback_info info)
{
  (void)info;
  napi_value result = NULL;
  return napi_get_boolean(env, is_all_locked(), &result) == napi_ok ? result : NULL;
}

NAPI_MODULE_INIT()
{
#define FUNCTION(name, callback) {.utf8name = name, .method = callback, .attributes = napi_default_jsproperty}
  const napi_property_descriptor functions[] = {
      FUNCTION("run", run),       FUNCTION("runInBackground", run_in_background),
      FUNCTION("hold", hold),     FUNCTION("reveal", reveal),
      FUNCTION("erase", erase),   FUNCTION("isLocked", is_locked),
  };
  /* A thread that crashes cannot erase its secrets itself. */
  if (napi_add_env_cleanup_hook(env, handle_erase_all, env) != napi_ok) return NULL;
  return napi_define_properties(env, exports, sizeof functions / sizeof *functions, functions) == napi_ok ? exports : NULL;
}
