/* C_GenerateKeyPair: PKCS#11 v2.40 section 5.13. */
#include "new-key.h"
#include "unsupported.h"

CK_RV C_GenerateKeyPair(CK_SESSION_HANDLE handle, CK_MECHANISM_PTR mechanism, CK_ATTRIBUTE_PTR public_template,
                        CK_ULONG public_count, CK_ATTRIBUTE_PTR private_template, CK_ULONG private_count,
                        CK_OBJECT_HANDLE_PTR public_key, CK_OBJECT_HANDLE_PTR private_key)
{
  struct session *session;
  TRY(module_enter_session(handle, &session));
  if (mechanism == NULL || public_key == NULL || private_key == NULL) {
    return module_leave_with(null_argument("the mechanism or a new handle"));
  }
  struct mechanism parsed = {0};
  CK_MECHANISM asked = *mechanism;
  /* GnuTLS 3.7, and therefore Knot, requests an Ed25519 key with this mechanism. */
  if (asked.mechanism == CKM_EDDSA) asked.mechanism = CKM_EC_EDWARDS_KEY_PAIR_GEN;
  struct target target = module_target(session->slot);
  CK_RV result = mechanism_parse(&parsed, &asked, CKF_GENERATE_KEY_PAIR);
  if (result == CKR_MECHANISM_INVALID) {
    module_leave();
    return unsupported_mechanism(&target, asked.mechanism, CKF_GENERATE_KEY_PAIR, NULL);
  }
  struct key_template key = {.in_session = true, .type = parsed.key_type};
  if (result == CKR_OK) result = key_template_add(&key, CKO_PUBLIC_KEY, public_template, public_count);
  if (result == CKR_OK) result = key_template_add(&key, CKO_PRIVATE_KEY, private_template, private_count);
  if (result == CKR_OK) result = key_template_check(&key);
  if (result != CKR_OK) return module_leave_with(result);
  if (!curve_suits(key.curve, key.type)) {
    module_leave();
    return unsupported_curve(&target, asked.mechanism);
  }
  struct key_handles handles = {0};
  result = new_key_generate(session, &key, &handles);
  if (result == CKR_OK) *public_key = handles.public_key, *private_key = handles.private_key;
  return result;
}
