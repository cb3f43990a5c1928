/* C_GenerateKeyPair: PKCS#11 v2.40 section 5.13. */
#include <string.h>
#include <sys/random.h>

#include "clock.h"
#include "hello.h"
#include "keys.h"
#include "login.h"
#include "refusal.h"
#include "template.h"

enum { ID_MAX = 255, LABEL_MAX = 255, DEFAULT_ID_SIZE = 20, OPERATION_SIZE = 16 };
enum { FLAG_DECRYPTS = 1, FLAG_UNDESTROYABLE = 2 };

/* What both templates together ask for. */
struct wish {
  enum curve curve; /* of the mechanism; CURVE_NONE for an RSA key */
  enum curve named; /* by CKA_EC_PARAMS */
  bool has_params;
  CK_ULONG bits;
  bool in_session;
  bool is_undestroyable;
  enum { UNSAID, NO, YES } signs, decrypts;
  /* Of the private half, and of the public one; what only one of them is given both have. */
  struct names {
    const CK_ATTRIBUTE *label;
    const CK_ATTRIBUTE *id;
  } names, public_names;
};

static CK_RV require_bool(const CK_ATTRIBUTE *attribute, bool wanted)
{
  bool value;
  return attribute_bool(attribute, &value) && value == wanted ? CKR_OK : CKR_ATTRIBUTE_VALUE_INVALID;
}

static CK_RV require_number(const CK_ATTRIBUTE *attribute, CK_ULONG wanted)
{
  CK_ULONG value;
  return attribute_number(attribute, &value) && value == wanted ? CKR_OK : CKR_ATTRIBUTE_VALUE_INVALID;
}

/* Exponents other than 65537 have no use here: the scheme needs a prime above the party count. */
static CK_RV require_f4(const CK_ATTRIBUTE *attribute)
{
  static const uint8_t f4[] = {1, 0, 1};
  const uint8_t *value = attribute->pValue;
  CK_ULONG size = attribute->ulValueLen;
  while (size > 0 && *value == 0) value++, size--;
  return size == sizeof f4 && memcmp(value, f4, size) == 0 ? CKR_OK : CKR_ATTRIBUTE_VALUE_INVALID;
}

static CK_RV take_text(const CK_ATTRIBUTE **place, const CK_ATTRIBUTE *attribute, CK_ULONG max)
{
  if (attribute->ulValueLen > max) return CKR_ATTRIBUTE_VALUE_INVALID;
  if (attribute->ulValueLen > 0) *place = attribute;
  return CKR_OK;
}

/* A key's size or curve: each kind has its own attributes. */
static CK_RV take_kind(struct wish *wish, const CK_ATTRIBUTE *attribute)
{
  bool is_rsa = wish->curve == CURVE_NONE;
  if (is_rsa != (attribute->type != CKA_EC_PARAMS)) return CKR_ATTRIBUTE_TYPE_INVALID;
  if (attribute->type == CKA_PUBLIC_EXPONENT) return require_f4(attribute);
  if (is_rsa) return attribute_number(attribute, &wish->bits) ? CKR_OK : CKR_ATTRIBUTE_VALUE_INVALID;
  wish->has_params = true;
  wish->named = curve_named(attribute->pValue, attribute->ulValueLen);
  return CKR_OK;
}

static CK_RV take_common(struct wish *wish, struct names *names, const CK_ATTRIBUTE *attribute)
{
  bool value;
  switch (attribute->type) {
  case CKA_KEY_TYPE:
    return require_number(attribute, curve_key_type(wish->curve));
  case CKA_LABEL:
    return take_text(&names->label, attribute, LABEL_MAX);
  case CKA_ID:
    return take_text(&names->id, attribute, ID_MAX);
  /* Asked for by Knot, pkcs11-tool and others as a matter of course. The key has what it has:
     these read as FALSE afterwards, or as the token's own value. */
  case CKA_ENCRYPT:
  case CKA_WRAP:
  case CKA_UNWRAP:
  case CKA_DERIVE:
  case CKA_SIGN_RECOVER:
  case CKA_VERIFY_RECOVER:
  case CKA_MODIFIABLE:
  case CKA_COPYABLE:
  case CKA_DESTROYABLE:
    return attribute_bool(attribute, &value) ? CKR_OK : CKR_ATTRIBUTE_VALUE_INVALID;
  case CKA_SUBJECT:
  case CKA_START_DATE:
  case CKA_END_DATE:
    return attribute->ulValueLen == 0 ? CKR_OK : CKR_ATTRIBUTE_VALUE_INVALID;
  case CKA_MODULUS:
  case CKA_EC_POINT:
  case CKA_LOCAL:
  case CKA_KEY_GEN_MECHANISM:
  case CKA_ALWAYS_SENSITIVE:
  case CKA_NEVER_EXTRACTABLE:
    return CKR_ATTRIBUTE_READ_ONLY;
  default:
    return CKR_ATTRIBUTE_TYPE_INVALID;
  }
}

static CK_RV take_public(struct wish *wish, const CK_ATTRIBUTE *attribute)
{
  bool value;
  switch (attribute->type) {
  case CKA_CLASS:
    return require_number(attribute, CKO_PUBLIC_KEY);
  case CKA_TOKEN: /* OpenDNSSEC's SkipPublicKey says FALSE; the public half is on the token anyway */
    return attribute_bool(attribute, &value) ? CKR_OK : CKR_ATTRIBUTE_VALUE_INVALID;
  case CKA_PRIVATE:
  case CKA_TRUSTED:
    return require_bool(attribute, false);
  case CKA_VERIFY: /* what the key is for, the private half says */
    return attribute_bool(attribute, &value) ? CKR_OK : CKR_ATTRIBUTE_VALUE_INVALID;
  case CKA_PUBLIC_EXPONENT:
  case CKA_MODULUS_BITS:
  case CKA_EC_PARAMS:
    return take_kind(wish, attribute);
  default:
    return take_common(wish, &wish->public_names, attribute);
  }
}

static CK_RV take_private(struct wish *wish, const CK_ATTRIBUTE *attribute)
{
  bool value;
  switch (attribute->type) {
  case CKA_CLASS:
    return require_number(attribute, CKO_PRIVATE_KEY);
  case CKA_TOKEN:
    if (!attribute_bool(attribute, &value)) return CKR_ATTRIBUTE_VALUE_INVALID;
    wish->in_session = !value;
    return CKR_OK;
  case CKA_PRIVATE:
  case CKA_SENSITIVE:
    return require_bool(attribute, true);
  case CKA_SIGN:
    if (!attribute_bool(attribute, &value)) return CKR_ATTRIBUTE_VALUE_INVALID;
    wish->signs = value ? YES : NO;
    return CKR_OK;
  case CKA_DECRYPT:
    if (!attribute_bool(attribute, &value)) return CKR_ATTRIBUTE_VALUE_INVALID;
    wish->decrypts = value ? YES : NO;
    return CKR_OK;
  case CKA_DESTROYABLE:
    if (!attribute_bool(attribute, &value)) return CKR_ATTRIBUTE_VALUE_INVALID;
    wish->is_undestroyable = !value;
    return CKR_OK;
  case CKA_EXTRACTABLE:
  case CKA_ALWAYS_AUTHENTICATE:
  case CKA_WRAP_WITH_TRUSTED:
    return require_bool(attribute, false);
  default:
    return take_common(wish, &wish->names, attribute);
  }
}

typedef CK_RV taker(struct wish *, const CK_ATTRIBUTE *);

static CK_RV take_template(struct wish *wish, taker *take, const CK_ATTRIBUTE *template, CK_ULONG count)
{
  if (!template_is_readable(template, count)) return CKR_ARGUMENTS_BAD;
  for (CK_ULONG i = 0; i < count; i++) {
    CK_RV result = take(wish, &template[i]);
    if (result != CKR_OK) return result;
  }
  return CKR_OK;
}

/* Gives each half what the other has, and leaves the public one only names that are its own. */
static bool has_own_name(const CK_ATTRIBUTE **private_name, const CK_ATTRIBUTE **public_name)
{
  const CK_ATTRIBUTE *one = *private_name, *other = *public_name;
  if (one == NULL) *private_name = other;
  bool is_same = one == NULL || other == NULL ||
                 (one->ulValueLen == other->ulValueLen && memcmp(one->pValue, other->pValue, one->ulValueLen) == 0);
  if (is_same) *public_name = NULL;
  return !is_same;
}

/* Whether it takes more than what every daemon knows. */
static bool is_special(struct wish *wish)
{
  bool has_label = has_own_name(&wish->names.label, &wish->public_names.label);
  bool has_id = has_own_name(&wish->names.id, &wish->public_names.id);
  return has_label || has_id || wish->in_session;
}

static CK_RV check_wish(const struct wish *wish)
{
  if (wish->curve != CURVE_NONE) {
    if (!wish->has_params) return CKR_TEMPLATE_INCOMPLETE;
    if (wish->signs == NO) return CKR_TEMPLATE_INCONSISTENT;
    return wish->named == wish->curve ? CKR_OK : CKR_CURVE_NOT_SUPPORTED;
  }
  if (wish->bits == 0) return CKR_TEMPLATE_INCOMPLETE;
  if (wish->signs == NO && wish->decrypts != YES) return CKR_TEMPLATE_INCONSISTENT;
  bool offered = wish->bits == 1024 || wish->bits == 2048 || wish->bits == 3072 || wish->bits == 4096;
  return offered ? CKR_OK : CKR_KEY_SIZE_RANGE;
}

static void write_name(struct writer *body, const CK_ATTRIBUTE *name)
{
  if (name == NULL) write_bytes(body, NULL, 0);
  else write_bytes(body, name->pValue, name->ulValueLen);
}

/* The random bytes are drawn once, so that every resent copy names the same wish and the same id. */
static bool write_wish(struct writer *body, const struct wish *wish, const char *token)
{
  uint8_t operation[OPERATION_SIZE], id[DEFAULT_ID_SIZE];
  if (getrandom(operation, sizeof operation, 0) != (ssize_t)sizeof operation) return false;
  if (getrandom(id, sizeof id, 0) != (ssize_t)sizeof id) return false;
  write_text(body, token);
  write_fixed(body, operation, sizeof operation);
  write_name(body, wish->names.label);
  if (wish->names.id != NULL) write_name(body, wish->names.id);
  else write_bytes(body, id, sizeof id);
  write_u16(body, (uint16_t)wish->bits);
  /* A key is for one of the two. Whoever asks for both, as Knot does for every key, wants to sign. */
  bool decrypts = wish->decrypts == YES && wish->signs != YES;
  bool is_undestroyable = wish->is_undestroyable && hello_offers(FEATURE_UNDESTROYABLE);
  write_u8(body, (uint8_t)((decrypts ? FLAG_DECRYPTS : 0) | (is_undestroyable ? FLAG_UNDESTROYABLE : 0)));
  return !body->failed;
}

CK_RV C_GenerateKeyPair(CK_SESSION_HANDLE handle, CK_MECHANISM_PTR mechanism, CK_ATTRIBUTE_PTR public_template,
                        CK_ULONG public_count, CK_ATTRIBUTE_PTR private_template, CK_ULONG private_count,
                        CK_OBJECT_HANDLE_PTR public_key, CK_OBJECT_HANDLE_PTR private_key)
{
  struct session *session;
  CK_RV result = module_enter_session(handle, &session);
  if (result != CKR_OK) return result;
  if (mechanism == NULL || public_key == NULL || private_key == NULL) return module_leave_with(CKR_ARGUMENTS_BAD);
  struct mechanism parsed = {0};
  struct wish wish = {.in_session = true};
  CK_MECHANISM asked = *mechanism;
  /* So GnuTLS 3.7 asks for an Ed25519 key, and Knot with it. */
  if (asked.mechanism == CKM_EDDSA) asked.mechanism = CKM_EC_EDWARDS_KEY_PAIR_GEN;
  struct target target = module_target(session->slot);
  target.deadline = clock_now() + module.config.keygen_timeout_ms;
  result = mechanism_parse(&parsed, &asked, CKF_GENERATE_KEY_PAIR);
  wish.curve = parsed.curve;
  if (result == CKR_MECHANISM_INVALID) {
    module_leave();
    refusal_of_mechanism(&target, asked.mechanism, CKF_GENERATE_KEY_PAIR, NULL);
    return result;
  }
  if (result == CKR_OK) result = take_template(&wish, take_public, public_template, public_count);
  if (result == CKR_OK) result = take_template(&wish, take_private, private_template, private_count);
  if (result == CKR_OK) result = check_wish(&wish);
  if (result == CKR_CURVE_NOT_SUPPORTED) {
    module_leave();
    refusal_of_curve(&target, asked.mechanism);
    return result;
  }
  bool special = result == CKR_OK && is_special(&wish);
  if (special && !hello_offers(FEATURE_PAIRS)) result = CKR_TEMPLATE_INCONSISTENT;
  if (result != CKR_OK) return module_leave_with(result);
  if (!session->writable && !wish.in_session) return module_leave_with(CKR_SESSION_READ_ONLY);
  if (!module.tokens[target.slot].logged_in) return module_leave_with(CKR_USER_NOT_LOGGED_IN);

  uint8_t buffer[CONFIG_LABEL_MAX + OPERATION_SIZE + 2 * (LABEL_MAX + ID_MAX) + 32];
  struct writer body = writer_over(buffer, sizeof buffer);
  bool written = write_wish(&body, &wish, target.label);
  enum op op = wish.curve != CURVE_NONE ? OP_GENERATE_ON_CURVE : special ? OP_GENERATE_PAIR : OP_GENERATE;
  struct call call = {.op = op, .body = &body, .deadline = target.deadline};
  if (op != OP_GENERATE) {
    write_name(&body, wish.public_names.label);
    write_name(&body, wish.public_names.id);
    write_u64(&body, wish.in_session ? handle : 0);
    if (op == OP_GENERATE_ON_CURVE) write_u8(&body, (uint8_t)wish.curve);
    written = written && !body.failed;
  }
  session->has_keys = session->has_keys || wish.in_session;
  module_leave();
  if (!written) return CKR_FUNCTION_FAILED;

  struct reply reply;
  result = call_as_user(&target, &call, &reply);
  if (result == CKR_OK) {
    CK_OBJECT_HANDLE public_handle = read_u64(&reply.body), private_handle = read_u64(&reply.body);
    if (!reader_done(&reply.body)) result = rpc_malformed();
    else *public_key = public_handle, *private_key = private_handle;
    keys_outdated(&target);
  }
  reply_free(&reply);
  return result;
}
