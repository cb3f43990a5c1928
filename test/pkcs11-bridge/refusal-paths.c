/*
 * Provokes every refusal of the module, and prints the log. refusal-paths.test.ts compares that with the source.
 * The program is linked with the module's object files and fuzz/in-process.c, so no call waits.
 */
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/types.h>

#include "expect.h"
#include "fuzz/in-process.h"
#include "hello.h"
#include "refusal.h"

CK_FUNCTION_LIST *p11;
atomic_int failures;

static int lines;
static bool is_without_memory, is_without_randomness;

void *__real_calloc(size_t count, size_t size);
ssize_t __real_getrandom(void *to, size_t size, unsigned flags);

void *__wrap_calloc(size_t count, size_t size) { return is_without_memory ? NULL : __real_calloc(count, size); }

ssize_t __wrap_getrandom(void *to, size_t size, unsigned flags)
{
  return is_without_randomness ? -1 : __real_getrandom(to, size, flags);
}

static void pass(int ms) { (void)poll(NULL, 0, ms); }

int __wrap_pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *lock, const struct timespec *until)
{
  (void)condition, (void)lock, (void)until;
  pass(100);
  return 0;
}

static void print_line(const char *line)
{
  lines += strstr(line, " returns ") != NULL;
  puts(line);
}

/* The call returns `code`, and logs `count` refusals. */
#define LOGS(count, call, code) \
  do { \
    int before_ = lines; \
    EXPECT(call, code); \
    HOLDS(lines - before_ == (count)); \
  } while (0)
/* The same after the rate limit's window has passed. */
#define REFUSED(call, code) \
  do { \
    pass(61000); \
    LOGS(1, call, code); \
  } while (0)

static CK_BBOOL yes = CK_TRUE, no = CK_FALSE;
static CK_BYTE pin[] = "1234", bytes[70000] = {0xc1}, out[512];
static CK_BYTE p256[] = {0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07};
static CK_MECHANISM rsa = {CKM_RSA_PKCS, NULL, 0}, eddsa = {CKM_EDDSA, NULL, 0}, sha256 = {CKM_SHA256, NULL, 0};
static CK_SESSION_HANDLE h, other;
static CK_OBJECT_HANDLE made;
static CK_ULONG size;

#define FLAG(type, value) ((CK_ATTRIBUTE){type, &value, 1})
#define NUMBER(type, value) ((CK_ATTRIBUTE){type, &(CK_ULONG){value}, sizeof(CK_ULONG)})
#define BYTES(type, count) ((CK_ATTRIBUTE){type, bytes, count})
#define TEMPLATE(...) (CK_ATTRIBUTE[]){__VA_ARGS__}, sizeof((CK_ATTRIBUTE[]){__VA_ARGS__}) / sizeof(CK_ATTRIBUTE)
#define CREATE(class, ...) p11->C_CreateObject(h, TEMPLATE(NUMBER(CKA_CLASS, class), __VA_ARGS__), &made)
#define RSA_KEY(count) NUMBER(CKA_KEY_TYPE, CKK_RSA), BYTES(CKA_MODULUS, count), BYTES(CKA_PUBLIC_EXPONENT, 3)
#define ON_P256 NUMBER(CKA_KEY_TYPE, CKK_EC), ((CK_ATTRIBUTE){CKA_EC_PARAMS, p256, sizeof p256})
#define GENERATE(...) generate(CKM_RSA_PKCS_KEY_PAIR_GEN, TEMPLATE(NUMBER(CKA_MODULUS_BITS, 2048), __VA_ARGS__))
#define COPY(object, ...) p11->C_CopyObject(h, object, TEMPLATE(__VA_ARGS__), &made)
#define WITH(mechanism, type, ...) (&(CK_MECHANISM){mechanism, &(type){__VA_ARGS__}, sizeof(type)})
#define PSS(...) WITH(CKM_RSA_PKCS_PSS, CK_RSA_PKCS_PSS_PARAMS, __VA_ARGS__)
#define OAEP(...) WITH(CKM_RSA_PKCS_OAEP, CK_RSA_PKCS_OAEP_PARAMS, __VA_ARGS__)

static CK_RV generate(CK_MECHANISM_TYPE type, CK_ATTRIBUTE *template, CK_ULONG count)
{
  return p11->C_GenerateKeyPair(h, &(CK_MECHANISM){type, NULL, 0}, NULL, 0, template, count, &made, &made);
}

static CK_RV open_session(CK_FLAGS flags, CK_SESSION_HANDLE *session)
{
  return p11->C_OpenSession(0, CKF_SERIAL_SESSION | flags, NULL, NULL, session);
}

static CK_RV sign(CK_MECHANISM *mechanism, CK_ULONG count)
{
  size = sizeof out;
  CK_RV result = p11->C_SignInit(h, mechanism, PRIVATE_HANDLE);
  return result == CKR_OK ? p11->C_Sign(h, bytes, count, out, &size) : result;
}

static CK_RV login(void) { return p11->C_Login(h, CKU_USER, pin, 4); }

/* A new life of the module with a good daemon, and one read-write session. */
static void restart(uint32_t features)
{
  (void)p11->C_Finalize(NULL);
  answer_from(NULL, 0);
  surroundings = (struct surroundings){.features = features, .timeout_ms = 8000, .log = print_line};
  EXPECT(p11->C_Initialize(NULL), CKR_OK);
  EXPECT(open_session(CKF_RW_SESSION, &h), CKR_OK);
}

static void restart_as_user(uint32_t features)
{
  restart(features);
  EXPECT(login(), CKR_OK);
}

static void walk_library(void)
{
  void *any = &size;
  REFUSED(p11->C_GetInfo(NULL), CKR_CRYPTOKI_NOT_INITIALIZED);
  REFUSED(p11->C_Initialize(&(CK_C_INITIALIZE_ARGS){.pReserved = any}), CKR_ARGUMENTS_BAD);
  REFUSED(p11->C_Initialize(&(CK_C_INITIALIZE_ARGS){any, any, any, any, 0, NULL}), CKR_CANT_LOCK);
  REFUSED(p11->C_GetFunctionList(NULL), CKR_ARGUMENTS_BAD);
  restart(0);
  REFUSED(p11->C_Finalize(any), CKR_ARGUMENTS_BAD);
  REFUSED(p11->C_GetSlotInfo(9, NULL), CKR_SLOT_ID_INVALID);
  REFUSED(p11->C_CloseSession(0), CKR_SESSION_HANDLE_INVALID);
  REFUSED(p11->C_OpenSession(0, 0, NULL, NULL, &other), CKR_SESSION_PARALLEL_NOT_SUPPORTED);
  REFUSED(p11->C_InitToken(1, pin, 4, bytes), CKR_TOKEN_WRITE_PROTECTED);
  REFUSED(p11->C_WaitForSlotEvent(0, &size, NULL), CKR_FUNCTION_NOT_SUPPORTED);
  REFUSED(p11->C_SeedRandom(h, bytes, 1), CKR_RANDOM_SEED_NOT_SUPPORTED);
  REFUSED(p11->C_WrapKey(h, &rsa, 1, 1, out, &size), CKR_KEY_HANDLE_INVALID);
  REFUSED(p11->C_DeriveKey(h, &rsa, 1, NULL, 0, &made), CKR_MECHANISM_INVALID);
  REFUSED(p11->C_SignRecover(h, bytes, 1, out, &size), CKR_OPERATION_NOT_INITIALIZED);
  REFUSED(p11->C_GetOperationState(h, out, &size), CKR_FUNCTION_NOT_SUPPORTED);
  is_without_memory = true;
  REFUSED(open_session(0, &other), CKR_HOST_MEMORY);
  is_without_memory = false;
  is_without_randomness = true;
  REFUSED(p11->C_GenerateRandom(h, out, 1), CKR_FUNCTION_FAILED);
  is_without_randomness = false;
  for (int i = 1; i < 1 << SESSION_INDEX_BITS; i++) EXPECT(open_session(0, &other), CKR_OK);
  REFUSED(open_session(0, &other), CKR_SESSION_COUNT);
}

static void walk_logins(void)
{
  restart(0);
  REFUSED(p11->C_Logout(h), CKR_USER_NOT_LOGGED_IN);
  REFUSED(sign(&rsa, 1), CKR_USER_NOT_LOGGED_IN);
  REFUSED(p11->C_Login(h, CKU_CONTEXT_SPECIFIC, pin, 4), CKR_OPERATION_NOT_INITIALIZED);
  REFUSED(p11->C_Login(h, 7, pin, 4), CKR_USER_TYPE_INVALID);
  REFUSED(p11->C_Login(h, CKU_USER, pin, 3), CKR_PIN_INCORRECT);
  REFUSED(p11->C_InitPIN(h, pin, 4), CKR_USER_NOT_LOGGED_IN);
  REFUSED(p11->C_SetPIN(h, pin, 4, pin, 3), CKR_PIN_LEN_RANGE);
  REFUSED(p11->C_SetPIN(h, pin, 3, pin, 4), CKR_PIN_INCORRECT);
  EXPECT(open_session(0, &other), CKR_OK);
  REFUSED(p11->C_SetPIN(other, pin, 4, pin, 4), CKR_SESSION_READ_ONLY);
  REFUSED(p11->C_Login(h, CKU_SO, pin, 4), CKR_SESSION_READ_ONLY_EXISTS);
  EXPECT(p11->C_CloseSession(other), CKR_OK);
  EXPECT(p11->C_Login(h, CKU_SO, pin, 4), CKR_OK);
  REFUSED(login(), CKR_USER_ANOTHER_ALREADY_LOGGED_IN);
  REFUSED(open_session(0, &other), CKR_SESSION_READ_WRITE_SO_EXISTS);
  REFUSED(p11->C_SetPIN(h, pin, 4, pin, 4), CKR_TOKEN_WRITE_PROTECTED);
}

static void walk_key_templates(void)
{
  restart_as_user(0);
  REFUSED(generate(CKM_DSA_KEY_PAIR_GEN, NULL, 0), CKR_MECHANISM_INVALID);
  REFUSED(generate(CKM_EC_KEY_PAIR_GEN, NULL, 0), CKR_TEMPLATE_INCOMPLETE);
  REFUSED(generate(CKM_EC_KEY_PAIR_GEN, TEMPLATE(BYTES(CKA_EC_PARAMS, 7))), CKR_CURVE_NOT_SUPPORTED);
  REFUSED(GENERATE(FLAG(CKA_EXTRACTABLE, yes)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(GENERATE(FLAG(CKA_ALWAYS_AUTHENTICATE, yes)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(GENERATE(FLAG(CKA_SENSITIVE, no)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(GENERATE(NUMBER(CKA_KEY_TYPE, CKK_EC)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(GENERATE(BYTES(CKA_PUBLIC_EXPONENT, 1)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(GENERATE(BYTES(CKA_SIGN, 4)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(GENERATE(BYTES(CKA_LABEL, 256)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(GENERATE(FLAG(CKA_LOCAL, yes)), CKR_ATTRIBUTE_READ_ONLY);
  REFUSED(GENERATE(FLAG(CKA_VENDOR_DEFINED, yes)), CKR_ATTRIBUTE_TYPE_INVALID);
  REFUSED(GENERATE(FLAG(CKA_SIGN, no)), CKR_TEMPLATE_INCONSISTENT);
  REFUSED(GENERATE(NUMBER(CKA_MODULUS_BITS, 512)), CKR_KEY_SIZE_RANGE);
  LOGS(0, GENERATE(FLAG(CKA_TOKEN, yes), FLAG(CKA_SIGN, yes), FLAG(CKA_DECRYPT, yes), BYTES(CKA_SUBJECT, 9)), CKR_OK);
  REFUSED(CREATE(CKO_PRIVATE_KEY, ON_P256), CKR_ATTRIBUTE_VALUE_INVALID);
  restart_as_user(FEATURE_IMPORT);
  REFUSED(CREATE(CKO_PRIVATE_KEY, ON_P256, BYTES(CKA_VALUE, 32)), CKR_TEMPLATE_INCONSISTENT);
}

static void walk_objects(void)
{
  restart_as_user(0);
  REFUSED(p11->C_FindObjectsFinal(h), CKR_OPERATION_NOT_INITIALIZED);
  EXPECT(p11->C_FindObjectsInit(h, NULL, 0), CKR_OK);
  REFUSED(p11->C_FindObjectsInit(h, NULL, 0), CKR_OPERATION_ACTIVE);
  /* A bad argument does not end the search. */
  REFUSED(p11->C_FindObjects(h, NULL, 1, &size), CKR_ARGUMENTS_BAD);
  EXPECT(p11->C_FindObjectsFinal(h), CKR_OK);
  REFUSED(p11->C_GetObjectSize(h, 7, &size), CKR_OBJECT_HANDLE_INVALID);
  REFUSED(CREATE(CKO_SECRET_KEY, BYTES(CKA_VALUE, 16)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(CREATE(CKO_PUBLIC_KEY, NUMBER(CKA_KEY_TYPE, CKK_DSA)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(CREATE(CKO_PUBLIC_KEY, RSA_KEY(128), FLAG(CKA_TRUSTED, yes)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(CREATE(CKO_PUBLIC_KEY, ON_P256, BYTES(CKA_EC_POINT, 33)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(CREATE(CKO_CERTIFICATE, NUMBER(CKA_CERTIFICATE_CATEGORY, 4)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(CREATE(CKO_DATA, FLAG(CKA_TOKEN, yes), FLAG(CKA_PRIVATE, yes)), CKR_ATTRIBUTE_VALUE_INVALID);
  EXPECT(CREATE(CKO_DATA, FLAG(CKA_MODIFIABLE, no)), CKR_OK);
  REFUSED(p11->C_SetAttributeValue(h, made, TEMPLATE(BYTES(CKA_LABEL, 1))), CKR_ACTION_PROHIBITED);
  REFUSED(COPY(made, FLAG(CKA_TOKEN, yes)), CKR_ATTRIBUTE_VALUE_INVALID);
  REFUSED(p11->C_SetAttributeValue(h, PRIVATE_HANDLE, TEMPLATE(FLAG(CKA_SIGN, no))), CKR_ATTRIBUTE_READ_ONLY);
  REFUSED(p11->C_DestroyObject(h, PUBLIC_HANDLE), CKR_ACTION_PROHIBITED);
  REFUSED(COPY(PUBLIC_HANDLE, FLAG(CKA_VERIFY, no)), CKR_ATTRIBUTE_READ_ONLY);
  REFUSED(COPY(PRIVATE_HANDLE, FLAG(CKA_TOKEN, no)), CKR_ACTION_PROHIBITED);

  /* Destroying the original after C_CopyObject does not reach the daemon. Destroying the token key does. */
  restart_as_user(0);
  REFUSED(COPY(PRIVATE_HANDLE, FLAG(CKA_TOKEN, yes), FLAG(CKA_SENSITIVE, no)), CKR_ATTRIBUTE_READ_ONLY);
  LOGS(0, COPY(PRIVATE_HANDLE, FLAG(CKA_TOKEN, yes), FLAG(CKA_SENSITIVE, yes), BYTES(CKA_ID, 4)), CKR_OK);
  surroundings.codes[OP_DESTROY] = CKR_FUNCTION_FAILED;
  LOGS(0, p11->C_DestroyObject(h, PRIVATE_HANDLE), CKR_OK);
  REFUSED(p11->C_DestroyObject(h, made), CKR_FUNCTION_FAILED);
}

static void walk_operations(void)
{
  struct eddsa {
    CK_BBOOL is_prehashed;
    CK_ULONG context_size;
    void *context;
  };
  restart_as_user(0);
  REFUSED(p11->C_SignUpdate(h, bytes, 1), CKR_OPERATION_NOT_INITIALIZED);
  REFUSED(p11->C_SignInit(h, &rsa, 7), CKR_KEY_HANDLE_INVALID);
  REFUSED(p11->C_SignInit(h, &rsa, PUBLIC_HANDLE), CKR_KEY_FUNCTION_NOT_PERMITTED);
  REFUSED(sign(&(CK_MECHANISM){CKM_ECDSA, NULL, 0}, 32), CKR_KEY_TYPE_INCONSISTENT);
  REFUSED(sign(&(CK_MECHANISM){CKM_RSA_PKCS_PSS, NULL, 0}, 32), CKR_MECHANISM_PARAM_INVALID);
  REFUSED(sign(PSS(CKM_SHA256, CKG_MGF1_SHA1, 32), 32), CKR_MECHANISM_PARAM_INVALID);
  REFUSED(sign(PSS(CKM_SHA256, CKG_MGF1_SHA256, 223), 32), CKR_MECHANISM_PARAM_INVALID);
  REFUSED(sign(PSS(CKM_SHA256, CKG_MGF1_SHA256, 32), 31), CKR_DATA_LEN_RANGE);
  REFUSED(sign(WITH(CKM_EDDSA, struct eddsa, CK_TRUE, 0, NULL), 1), CKR_MECHANISM_PARAM_INVALID);
  REFUSED(sign(&rsa, MODULUS_SIZE), CKR_DATA_LEN_RANGE);
  LOGS(0, sign(&eddsa, 65535), CKR_OK);
  REFUSED(sign(&eddsa, 65536), CKR_DATA_LEN_RANGE);
  REFUSED(p11->C_EncryptInit(h, OAEP(CKM_MD5, CKG_MGF1_SHA1, 0, NULL, 0), PUBLIC_HANDLE), CKR_MECHANISM_PARAM_INVALID);
  REFUSED(p11->C_EncryptInit(h, OAEP(CKM_SHA_1, CKG_MGF1_SHA1, 1, bytes, 257), PUBLIC_HANDLE), CKR_MECHANISM_PARAM_INVALID);
  EXPECT(CREATE(CKO_PUBLIC_KEY, RSA_KEY(8)), CKR_OK);
  REFUSED(p11->C_EncryptInit(h, &rsa, made), CKR_KEY_SIZE_RANGE);
  EXPECT(p11->C_EncryptInit(h, &rsa, PUBLIC_HANDLE), CKR_OK);
  REFUSED(p11->C_Encrypt(h, bytes, MODULUS_SIZE, out, &size), CKR_DATA_LEN_RANGE);
  EXPECT(p11->C_EncryptInit(h, &rsa, PUBLIC_HANDLE), CKR_OK);
  REFUSED(p11->C_EncryptFinal(h, out, &size), CKR_FUNCTION_NOT_SUPPORTED);
  EXPECT(p11->C_DecryptInit(h, &rsa, PRIVATE_HANDLE), CKR_OK);
  REFUSED(p11->C_Decrypt(h, bytes, 1, out, &size), CKR_ENCRYPTED_DATA_LEN_RANGE);
  EXPECT(p11->C_VerifyInit(h, &rsa, PUBLIC_HANDLE), CKR_OK);
  REFUSED(p11->C_Verify(h, bytes, 1, out, 1), CKR_SIGNATURE_LEN_RANGE);
  EXPECT(p11->C_DigestInit(h, &sha256), CKR_OK);
  REFUSED(p11->C_DigestInit(h, &sha256), CKR_OPERATION_ACTIVE);
  REFUSED(p11->C_DigestKey(h, PUBLIC_HANDLE), CKR_KEY_INDIGESTIBLE);
  EXPECT(p11->C_DigestInit(h, &sha256), CKR_OK);
  EXPECT(p11->C_DigestUpdate(h, bytes, 1), CKR_OK);
  REFUSED(p11->C_Digest(h, bytes, 1, out, &size), CKR_OPERATION_ACTIVE);

  restart_as_user(0);
  surroundings.signs_only_pss = true;
  REFUSED(sign(&rsa, 1), CKR_MECHANISM_INVALID);
  REFUSED(sign(PSS(CKM_SHA256, CKG_MGF1_SHA256, 32), 32), CKR_MECHANISM_PARAM_INVALID);
  REFUSED(p11->C_DecryptInit(h, &rsa, PRIVATE_HANDLE), CKR_KEY_FUNCTION_NOT_PERMITTED);
}

/* Runs `act` in another thread while the daemon has the next request of this op. */
static enum op awaited;
static void *(*meanwhile)(void *);

static void on_request(enum op op)
{
  pthread_t thread;
  if (op != awaited) return;
  awaited = 0;
  pthread_create(&thread, NULL, meanwhile, NULL);
  pthread_join(thread, NULL);
}

static void during(enum op op, void *(*act)(void *))
{
  awaited = op;
  meanwhile = act;
  surroundings.on_request = on_request;
}

static void *finalize(void *none) { return p11->C_Finalize(NULL), none; }
static void *close_session(void *none) { return p11->C_CloseSession(h), none; }
static void *run_out_of_time(void *none) { return pass(9000), none; }

static void *log_in_too(void *none)
{
  LOGS(1, login(), CKR_DEVICE_ERROR);
  return none;
}

static void *search_third(void *none)
{
  LOGS(1, p11->C_FindObjectsInit(h, NULL, 0), CKR_DEVICE_ERROR);
  return none;
}

static CK_RV search_anew(void)
{
  CK_SESSION_HANDLE own;
  EXPECT(open_session(0, &own), CKR_OK);
  return p11->C_FindObjectsInit(own, NULL, 0);
}

/* Two threads may read the list. A third one waits for them. */
static void *search_second(void *none)
{
  during(OP_KEYS, search_third);
  (void)search_anew();
  return none;
}

static void walk_races(void)
{
  restart(0);
  during(OP_LOGIN, finalize);
  REFUSED(login(), CKR_CRYPTOKI_NOT_INITIALIZED);
  restart(0);
  during(OP_LOGIN, close_session);
  REFUSED(login(), CKR_SESSION_CLOSED);
  restart(0);
  during(OP_LOGIN, log_in_too);
  EXPECT(login(), CKR_OK);
  during(OP_KEYS, search_second);
  EXPECT(search_anew(), CKR_OK);
  surroundings.codes[OP_SIGN] = CKR_USER_NOT_LOGGED_IN;
  during(OP_SIGN, run_out_of_time);
  REFUSED(sign(&rsa, 1), CKR_DEVICE_ERROR);
  during(OP_RESUME, run_out_of_time);
  REFUSED(sign(&rsa, 1), CKR_DEVICE_ERROR);
  surroundings.codes[OP_RESUME] = CKR_PIN_INCORRECT;
  REFUSED(sign(&rsa, 1), CKR_USER_NOT_LOGGED_IN);
}

/* Makes the next reply a list of `count` bare objects, with handles from 2 in steps of 2. */
static void answer_list(const char revision[16], uint8_t contents, uint16_t count)
{
  static uint8_t reply[8192];
  struct writer to = writer_over(reply, sizeof reply);
  write_u8(&to, ANSWER_BODY);
  write_u16(&to, (uint16_t)(23 + 25 * count));
  write_fixed(&to, revision, 16);
  write_u8(&to, contents);
  write_u32(&to, count);
  write_u16(&to, count);
  for (uint64_t i = 1; i <= count; i++) {
    write_u64(&to, 2 * i);
    write_u16(&to, 1);
    write_u32(&to, CKA_CLASS);
    write_u8(&to, 2);
    write_bytes(&to, (uint8_t[8]){0}, 8);
  }
  answer_from(reply, to.size);
}

static void *use_new_object(void *none)
{
  answer_list("a new revision..", 2, 1);
  EXPECT(p11->C_GetObjectSize(h, 2, &size), CKR_OK);
  answer_list("an old revision.", 1, 0);
  return none;
}

static void walk_lists(void)
{
  restart_as_user(0);
  answer_list("a new revision..", 1, 300);
  REFUSED(p11->C_FindObjectsInit(h, NULL, 0), CKR_DEVICE_ERROR);

  /* An older list that arrives late does not remove a new object from the cache. */
  restart_as_user(0);
  during(OP_KEYS, use_new_object);
  EXPECT(p11->C_FindObjectsInit(h, NULL, 0), CKR_OK);
  surroundings.codes[OP_KEYS] = CKR_DEVICE_ERROR;
  EXPECT(p11->C_GetObjectSize(h, 2, &size), CKR_OK);

  /* After one unanswered check, cached objects are not checked until the daemon has answered. */
  restart_as_user(0);
  answer_list("an old revision.", 2, 2);
  EXPECT(p11->C_GetObjectSize(h, 2, &size), CKR_OK);
  EXPECT(p11->C_GetObjectSize(h, PUBLIC_HANDLE, &size), CKR_OK);
  answer_from((const uint8_t[]){ANSWER_SILENCE, 0, 0}, 3);
  EXPECT(p11->C_GetObjectSize(h, 2, &size), CKR_OK);
  EXPECT(p11->C_GetObjectSize(h, 4, &size), CKR_OK);
  EXPECT(p11->C_FindObjectsInit(h, TEMPLATE(BYTES(CKA_ID, 1))), CKR_OK);
  EXPECT(p11->C_GetObjectSize(h, 4, &size), CKR_OBJECT_HANDLE_INVALID);
}

static void walk_daemon(void)
{
  restart(0);
  surroundings.codes[OP_LOGIN] = CKR_PIN_LOCKED;
  REFUSED(login(), CKR_PIN_LOCKED);
  surroundings.reason = "a reason\n\x1b[31m\xe2\x80\xae";
  REFUSED(login(), CKR_PIN_LOCKED);
  restart(0);
  answer_from((const uint8_t[]){ANSWER_BODY, 0, 0}, 3);
  REFUSED(login(), CKR_DEVICE_ERROR);
  answer_from((const uint8_t[]){ANSWER_AFTER_ID, 0, 0}, 3);
  REFUSED(p11->C_SetPIN(h, pin, 4, pin, 4), CKR_DEVICE_ERROR);
  surroundings.status = 2;
  REFUSED(login(), CKR_DEVICE_MEMORY);
  surroundings.status = 3;
  REFUSED(login(), CKR_DEVICE_ERROR);
  restart(0);
  surroundings.connecting = IO_DENIED;
  REFUSED(login(), CKR_DEVICE_ERROR);
  restart(0);
  surroundings.connecting = IO_BROKEN;
  REFUSED(login(), CKR_DEVICE_ERROR);
  REFUSED(login(), CKR_DEVICE_ERROR);
}

static void check_quiet(void)
{
  restart_as_user(0);
  pass(61000);
  LOGS(0, p11->C_Initialize(NULL), CKR_CRYPTOKI_ALREADY_INITIALIZED);
  LOGS(0, login(), CKR_USER_ALREADY_LOGGED_IN);
  LOGS(0, p11->C_GetMechanismInfo(0, CKM_AES_GCM, &(CK_MECHANISM_INFO){0}), CKR_MECHANISM_INVALID);
  LOGS(0, p11->C_WaitForSlotEvent(CKF_DONT_BLOCK, &size, NULL), CKR_NO_EVENT);
  LOGS(0, p11->C_GetAttributeValue(h, PUBLIC_HANDLE, TEMPLATE(BYTES(CKA_URL, 9))), CKR_ATTRIBUTE_TYPE_INVALID);
  LOGS(0, p11->C_GetAttributeValue(h, PRIVATE_HANDLE, TEMPLATE(BYTES(CKA_PRIVATE_EXPONENT, 9))), CKR_ATTRIBUTE_SENSITIVE);
  LOGS(0, p11->C_GetAttributeValue(h, PUBLIC_HANDLE, TEMPLATE(BYTES(CKA_MODULUS, 9))), CKR_BUFFER_TOO_SMALL);
  surroundings.codes[OP_VERIFY] = CKR_SIGNATURE_INVALID;
  EXPECT(p11->C_VerifyInit(h, &rsa, PUBLIC_HANDLE), CKR_OK);
  LOGS(0, p11->C_Verify(h, bytes, 1, out, MODULUS_SIZE), CKR_SIGNATURE_INVALID);

  /* A repeated refusal is logged once a minute, and a flood of similar ones does not hide another. */
  for (int i = 0; i < 100; i++) LOGS(i == 0, p11->C_CloseSession(0), CKR_SESSION_HANDLE_INVALID);
  for (CK_ULONG i = 0; i < 100; i++) LOGS(i < 20, p11->C_GetSlotInfo(9 + i, NULL), CKR_SLOT_ID_INVALID);
  LOGS(1, p11->C_SeedRandom(h, bytes, 1), CKR_RANDOM_SEED_NOT_SUPPORTED);
  REFUSED(p11->C_CloseSession(0), CKR_SESSION_HANDLE_INVALID);

  struct refusal refusal;
  refusal_begin(&refusal);
  LOGS(1, refusal_end(&refusal, "C_Forgetful", CKR_GENERAL_ERROR), CKR_GENERAL_ERROR);
}

int main(void)
{
  surroundings.log = print_line;
  EXPECT(C_GetFunctionList(&p11), CKR_OK);
  walk_library();
  walk_logins();
  walk_key_templates();
  walk_objects();
  walk_operations();
  walk_races();
  walk_lists();
  walk_daemon();
  check_quiet();
  return failures == 0 ? 0 : 1;
}
