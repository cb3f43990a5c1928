/*
 * System calls that Node.js lacks, exposed through Node-API:
 *   peer(fd) → [pid, uid, gid, …supplementary groups] of a Unix socket's peer (SO_PEERCRED, SO_PEERGROUPS), or
 *     undefined if fd is not such a socket;
 *   lock(fd, exclusive) → 0, or the errno of a non-blocking flock();
 *   conceal(): disables core dumps, and lets only root read this process's memory.
 */
#include <errno.h>
#include <node_api.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/socket.h>

#include "functions.h"

#ifndef SO_PEERGROUPS
#define SO_PEERGROUPS 59
#endif

/* The caller frees the result. On failure the count is 0 and the result may be NULL. */
static gid_t *groups_of(int fd, size_t *count)
{
  socklen_t size = 0;
  /* With no buffer, the call reports the required size. */
  if (getsockopt(fd, SOL_SOCKET, SO_PEERGROUPS, NULL, &size) != 0 && errno != ERANGE) return NULL;
  gid_t *groups = malloc(size + sizeof *groups);
  if (groups == NULL || getsockopt(fd, SOL_SOCKET, SO_PEERGROUPS, groups, &size) != 0) size = 0;
  *count = size / sizeof *groups;
  return groups;
}

static bool append(napi_env env, napi_value list, uint32_t index, int64_t value)
{
  napi_value number;
  return napi_create_int64(env, value, &number) == napi_ok && napi_set_element(env, list, index, number) == napi_ok;
}

static napi_value peer(napi_env env, napi_callback_info info)
{
  napi_value argument, list = NULL;
  size_t count = 1, others = 0;
  int32_t fd = -1;
  struct ucred found;
  socklen_t size = sizeof found;

  if (napi_get_cb_info(env, info, &count, &argument, NULL, NULL) != napi_ok) return NULL;
  if (count != 1 || napi_get_value_int32(env, argument, &fd) != napi_ok) return NULL;
  if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &found, &size) != 0 || size != sizeof found) return NULL;
  if (napi_create_array(env, &list) != napi_ok) return NULL;
  bool good = append(env, list, 0, found.pid) && append(env, list, 1, found.uid) && append(env, list, 2, found.gid);
  gid_t *groups = groups_of(fd, &others);
  for (size_t i = 0; good && i < others; i++) good = append(env, list, (uint32_t)(3 + i), groups[i]);
  free(groups);
  return good ? list : NULL;
}

static napi_value lock(napi_env env, napi_callback_info info)
{
  napi_value arguments[2], result = NULL;
  size_t count = 2;
  int32_t fd = -1;
  bool exclusive = true;
  int failed = 0;

  if (napi_get_cb_info(env, info, &count, arguments, NULL, NULL) != napi_ok) return NULL;
  if (count != 2 || napi_get_value_int32(env, arguments[0], &fd) != napi_ok ||
      napi_get_value_bool(env, arguments[1], &exclusive) != napi_ok)
    fd = -1;
  do failed = flock(fd, (exclusive ? LOCK_EX : LOCK_SH) | LOCK_NB) == 0 ? 0 : errno;
  while (failed == EINTR);
  return napi_create_int32(env, failed, &result) == napi_ok ? result : NULL;
}

static napi_value conceal(napi_env env, napi_callback_info info)
{
  (void)env, (void)info;
  /* Better than RLIMIT_CORE, which is ignored when core_pattern pipes to a program. */
  prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
  return NULL;
}

static bool export_function(napi_env env, napi_value exports, const char *name, napi_callback callback)
{
  napi_value function;
  return napi_create_function(env, name, NAPI_AUTO_LENGTH, callback, NULL, &function) == napi_ok &&
         napi_set_named_property(env, exports, name, function) == napi_ok;
}

NAPI_MODULE_INIT()
{
  bool good = export_function(env, exports, "peer", peer) && export_function(env, exports, "lock", lock) &&
              export_function(env, exports, "conceal", conceal) &&
              export_function(env, exports, "moduleConfig", module_config) &&
              export_function(env, exports, "montgomeryBits", power_bits) && export_function(env, exports, "power", power);
  return good ? exports : NULL;
}
