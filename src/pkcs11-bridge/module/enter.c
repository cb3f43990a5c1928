#include "enter.h"

#include "keys.h"

CK_RV enter_with(CK_SESSION_HANDLE handle, CK_OBJECT_HANDLE key, struct entered *entered)
{
  TRY(module_enter_session(handle, &entered->session));
  CK_SLOT_ID slot = entered->session->slot;
  entered->target = module_target(slot);
  entered->object = token_find(&module.tokens[slot], key);
  bool is_cached = entered->object != NULL;
  if (is_cached ? !token_doubts(&module.tokens[slot], entered->object) : (key & HANDLE_LOCAL) != 0) return CKR_OK;
  module_leave();
  TRY(keys_refresh(&entered->target, key, is_cached ? ACCEPTS_CACHED : ACCEPTS_NOTHING));
  TRY(module_enter_session(handle, &entered->session));
  entered->object = token_find(&module.tokens[slot], key);
  return CKR_OK;
}

CK_RV enter_object(CK_SESSION_HANDLE handle, CK_OBJECT_HANDLE key, struct entered *entered)
{
  TRY(enter_with(handle, key, entered));
  bool is_seen = entered->object != NULL && token_is_visible(&module.tokens[entered->target.slot], entered->object);
  if (is_seen) return CKR_OK;
  return module_leave_with(REFUSE(CKR_OBJECT_HANDLE_INVALID,
                                  "the object does not exist, or needs a login: log in and search for it again"));
}
