/* General-purpose functions, slots, tokens and mechanisms: PKCS#11 v2.40 sections 5.4 and 5.5. */
#include <stdio.h>
#include <string.h>

#include "clock.h"
#include "hash.h"
#include "module.h"
#include "rpc.h"
#include "secret.h"

/* GnuTLS calls C_GetTokenInfo for each object that it lists, so the PIN state is cached briefly. */
enum { PIN_STATE_MS = 500, PIN_STATE_KEPT_MS = 1000 };
/* Each mechanism has one of these flags. */
#define ANY_PURPOSE (CKF_GENERATE_KEY_PAIR | CKF_SIGN | CKF_ENCRYPT | CKF_DIGEST)

static const char manufacturer[] = "Threshold HSM";
static const CK_VERSION version = {0, 1};

/* PKCS#11 strings are padded with spaces, and have no terminator. */
static void pad(CK_UTF8CHAR *field, size_t size, const char *text)
{
  size_t length = strnlen(text, size);
  memset(field, ' ', size);
  memcpy(field, text, length);
}

static CK_RV check_arguments(const CK_C_INITIALIZE_ARGS *arguments)
{
  if (arguments == NULL) return CKR_OK;
  int given = (arguments->CreateMutex != NULL) + (arguments->DestroyMutex != NULL) +
              (arguments->LockMutex != NULL) + (arguments->UnlockMutex != NULL);
  if (arguments->pReserved != NULL || (given != 0 && given != 4)) {
    return REFUSE(CKR_ARGUMENTS_BAD, "pReserved must be NULL, and the mutex functions must be all set or all NULL");
  }
  /* The module uses only the system's mutexes. */
  if (given == 4 && (arguments->flags & CKF_OS_LOCKING_OK) == 0) {
    return REFUSE(CKR_CANT_LOCK, "the module cannot use the application's mutex functions: set CKF_OS_LOCKING_OK");
  }
  return CKR_OK;
}

/* CKF_LIBRARY_CANT_CREATE_OS_THREADS needs no check: the module creates no threads. */
CK_RV C_Initialize(CK_VOID_PTR arguments)
{
  TRY(check_arguments(arguments));
  return module_start();
}

CK_RV C_Finalize(CK_VOID_PTR reserved)
{
  return reserved == NULL ? module_stop() : REFUSE(CKR_ARGUMENTS_BAD, "the argument must be NULL");
}

CK_RV C_GetInfo(CK_INFO_PTR info)
{
  TRY(module_enter());
  module_leave();
  if (info == NULL) return null_argument("the info");
  memset(info, 0, sizeof *info);
  info->cryptokiVersion = (CK_VERSION){2, 40};
  pad(info->manufacturerID, sizeof info->manufacturerID, manufacturer);
  pad(info->libraryDescription, sizeof info->libraryDescription, "Threshold HSM PKCS#11 module");
  info->libraryVersion = version;
  return CKR_OK;
}

/* Every slot always has its token, even without a daemon. */
CK_RV C_GetSlotList(CK_BBOOL, CK_SLOT_ID_PTR slots, CK_ULONG_PTR count)
{
  TRY(module_enter());
  if (count == NULL) return module_leave_with(null_argument("the count"));
  module_retry_config();
  CK_ULONG have = module.config.token_count;
  bool fits = slots == NULL || *count >= have;
  for (CK_ULONG i = 0; slots != NULL && fits && i < have; i++) slots[i] = i;
  *count = have;
  return module_leave_with(fits ? CKR_OK : ANSWER(CKR_BUFFER_TOO_SMALL));
}

CK_RV C_GetSlotInfo(CK_SLOT_ID slot, CK_SLOT_INFO_PTR info)
{
  TRY(module_enter_slot(slot));
  if (info == NULL) return module_leave_with(null_argument("the info"));
  char text[64];
  (void)snprintf(text, sizeof text, "Threshold HSM %s", module.config.tokens[slot]);
  memset(info, 0, sizeof *info);
  pad(info->slotDescription, sizeof info->slotDescription, text);
  pad(info->manufacturerID, sizeof info->manufacturerID, manufacturer);
  info->flags = CKF_TOKEN_PRESENT;
  info->hardwareVersion = info->firmwareVersion = version;
  return module_leave_with(CKR_OK);
}

/* The same label has the same serial number on every host, so that URIs can be copied. */
static void set_serial(CK_TOKEN_INFO *info, const char *label)
{
  struct hash hash;
  uint8_t digest[HASH_SIZE_MAX];
  char text[2 * 8 + 1];
  hash_start(&hash, HASH_SHA256);
  hash_update(&hash, (const uint8_t *)label, strlen(label));
  hash_finish(&hash, digest);
  for (size_t i = 0; i < 8; i++) (void)snprintf(text + 2 * i, 3, "%02x", digest[i]);
  pad(info->serialNumber, sizeof info->serialNumber, text);
}

/* Asks the daemon for the wrong-PIN flags. Without a daemon, returns 0 after a short wait. */
static CK_FLAGS pin_flags(const struct target *target)
{
  uint8_t buffer[2 + CONFIG_LABEL_MAX];
  struct writer body = writer_over(buffer, sizeof buffer);
  write_text(&body, target->label);
  struct call call = {.op = OP_PIN_STATE, .body = &body, .deadline = target_within(target, PIN_STATE_MS), .once = true};
  struct reply reply;
  CK_FLAGS flags = 0;
  if (rpc_call(target->generation, &call, &reply) == CKR_OK) {
    uint32_t wrong = read_u32(&reply.body);
    uint32_t left = read_u32(&reply.body);
    if (!reader_done(&reply.body)) (void)rpc_malformed();
    else if (left == 0) flags = CKF_USER_PIN_LOCKED;
    else if (wrong > 0) flags = CKF_USER_PIN_COUNT_LOW | (left == 1 ? CKF_USER_PIN_FINAL_TRY : 0);
  }
  reply_free(&reply);
  return flags;
}

CK_RV C_GetTokenInfo(CK_SLOT_ID slot, CK_TOKEN_INFO_PTR info)
{
  TRY(module_enter_slot(slot));
  if (info == NULL) return module_leave_with(null_argument("the info"));
  memset(info, 0, sizeof *info);
  pad(info->label, sizeof info->label, module.config.tokens[slot]);
  pad(info->manufacturerID, sizeof info->manufacturerID, manufacturer);
  pad(info->model, sizeof info->model, "Threshold RSA");
  set_serial(info, module.config.tokens[slot]);
  info->flags = CKF_TOKEN_INITIALIZED | CKF_LOGIN_REQUIRED | CKF_USER_PIN_INITIALIZED | CKF_RNG;
  info->ulMaxSessionCount = info->ulMaxRwSessionCount = CK_EFFECTIVELY_INFINITE;
  session_count(slot, &info->ulSessionCount, &info->ulRwSessionCount);
  info->ulMinPinLen = PIN_MIN;
  info->ulMaxPinLen = PIN_MAX;
  info->ulTotalPublicMemory = info->ulFreePublicMemory = CK_UNAVAILABLE_INFORMATION;
  info->ulTotalPrivateMemory = info->ulFreePrivateMemory = CK_UNAVAILABLE_INFORMATION;
  info->hardwareVersion = info->firmwareVersion = version;
  pad(info->utcTime, sizeof info->utcTime, "");
  struct token *token = &module.tokens[slot];
  if (clock_now() < token->pin_flags_until) {
    info->flags |= token->pin_flags;
    return module_leave_with(CKR_OK);
  }
  struct target target = module_target(slot);
  module_leave();
  CK_FLAGS flags = pin_flags(&target);
  info->flags |= flags;
  if (module_enter_again(target.generation) != CKR_OK) return CKR_OK;
  token->pin_flags = flags;
  token->pin_flags_until = clock_now() + PIN_STATE_KEPT_MS;
  return module_leave_with(CKR_OK);
}

CK_RV C_GetMechanismList(CK_SLOT_ID slot, CK_MECHANISM_TYPE_PTR types, CK_ULONG_PTR count)
{
  TRY(module_enter_slot(slot));
  module_leave();
  if (count == NULL) return null_argument("the count");
  struct mechanism_list all = mechanism_list(ANY_PURPOSE);
  bool fits = types == NULL || *count >= all.count;
  if (types != NULL && fits) memcpy(types, all.types, all.count * sizeof *types);
  *count = all.count;
  return fits ? CKR_OK : ANSWER(CKR_BUFFER_TOO_SMALL);
}

CK_RV C_GetMechanismInfo(CK_SLOT_ID slot, CK_MECHANISM_TYPE type, CK_MECHANISM_INFO_PTR info)
{
  TRY(module_enter_slot(slot));
  module_leave();
  if (info == NULL) return null_argument("the info");
  return mechanism_info(type, info) ? CKR_OK : ANSWER(CKR_MECHANISM_INVALID);
}
