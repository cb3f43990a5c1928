/* Takes the module's lock, and looks up a session and an object. */
#pragma once

#include "module.h"

/* `session` and `object` are valid until module_leave(). */
struct entered {
  struct session *session;
  const struct object *object;
  struct target target;
};

/* Finds the session and the object, regardless of the login state. `object` is NULL if it does not exist. Asks
 * the daemon if the object is not cached, or may have changed. Holds the lock only on CKR_OK. */
CK_RV enter_with(CK_SESSION_HANDLE handle, CK_OBJECT_HANDLE key, struct entered *entered);
/* As enter_with(), but returns CKR_OBJECT_HANDLE_INVALID unless the object exists and is visible. */
CK_RV enter_object(CK_SESSION_HANDLE handle, CK_OBJECT_HANDLE key, struct entered *entered);
