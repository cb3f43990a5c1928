/*
 * Every call that may need the daemon or the cluster, once, while one of them is away.
 * usage: deadlines MODULE PIN; environment: THSM_PKCS11_CONF
 * Says "ready" when it has logged in and found the key pairs labelled "signer" and "opener"; waits for a line on
 * stdin; then prints for each call its name, what it returned and for how many milliseconds the module chose to wait.
 */
#include <dlfcn.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <p11-kit/pkcs11.h>

static CK_FUNCTION_LIST *p11;
static CK_BBOOL yes = CK_TRUE;

static void require(CK_RV got, const char *what)
{
  if (got == CKR_OK) return;
  fprintf(stderr, "%s: 0x%lx\n", what, got);
  exit(1);
}

/*
 * The module reads its clock with clock_gettime() and waits with poll() or pthread_cond_timedwait(), and this program
 * replaces all three. The clock advances only within a wait, and by no more than the timeout that the module asked for.
 * Time that a busy machine adds is therefore not counted. Until "ready" a wait for the daemon takes no time, so no
 * deadline expires during the set-up.
 */
static long clock_ms = 1000000;
static bool is_clock_running;

static long real_ms(void)
{
  struct timespec now;
  syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
  if (clock != CLOCK_MONOTONIC) return (int)syscall(SYS_clock_gettime, clock, now);
  *now = (struct timespec){.tv_sec = clock_ms / 1000, .tv_nsec = clock_ms % 1000 * 1000000};
  return 0;
}

int poll(struct pollfd *entries, nfds_t count, int timeout_ms)
{
  struct timespec limit = {.tv_sec = timeout_ms / 1000, .tv_nsec = timeout_ms % 1000 * 1000000L};
  long began = real_ms();
  int ready = (int)syscall(SYS_ppoll, entries, count, timeout_ms < 0 ? NULL : &limit, NULL, 0);
  long waited = real_ms() - began;
  /* A pause between two attempts has no descriptor, and would never end on a clock that stands still. */
  if (is_clock_running || count == 0) clock_ms += timeout_ms >= 0 && waited > timeout_ms ? timeout_ms : waited;
  return ready;
}

/* This program has one thread, so nothing signals the condition and the wait lasts until its deadline. */
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *lock, const struct timespec *until)
{
  (void)condition;
  (void)lock;
  long until_ms = until->tv_sec * 1000 + until->tv_nsec / 1000000;
  if (until_ms > clock_ms) clock_ms = until_ms;
  return ETIMEDOUT;
}

#define TIMED(function, ...)                                                    \
  do {                                                                          \
    long began = clock_ms;                                                      \
    CK_RV got = p11->function(__VA_ARGS__);                                     \
    printf("%s 0x%lx %ld\n", #function, got, clock_ms - began);                 \
    fflush(stdout);                                                             \
  } while (0)

static CK_SESSION_HANDLE open_session(void)
{
  CK_SESSION_HANDLE session;
  require(p11->C_OpenSession(0, CKF_SERIAL_SESSION | CKF_RW_SESSION, NULL, NULL, &session), "C_OpenSession");
  return session;
}

static CK_OBJECT_HANDLE find(CK_SESSION_HANDLE session, char *label, CK_ATTRIBUTE_TYPE usage)
{
  CK_OBJECT_HANDLE found = 0;
  CK_ULONG count = 0;
  CK_ATTRIBUTE wanted[] = {{usage, &yes, sizeof yes}, {CKA_LABEL, label, strlen(label)}};
  require(p11->C_FindObjectsInit(session, wanted, 2), "C_FindObjectsInit");
  require(p11->C_FindObjects(session, &found, 1, &count), "C_FindObjects");
  require(p11->C_FindObjectsFinal(session), "C_FindObjectsFinal");
  if (count != 1) exit(3);
  return found;
}

static void sign_and_verify(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE private_key, CK_OBJECT_HANDLE public_key)
{
  CK_MECHANISM mechanism = {CKM_SHA256_RSA_PKCS, NULL, 0};
  CK_BYTE bytes[512] = "data", more[512];
  CK_ULONG size = sizeof more;
  TIMED(C_SignInit, session, &mechanism, private_key);
  TIMED(C_Sign, session, bytes, 4, more, &size);
  require(p11->C_SignInit(session, &mechanism, private_key), "C_SignInit");
  TIMED(C_SignUpdate, session, bytes, 4);
  size = sizeof more;
  TIMED(C_SignFinal, session, more, &size);
  TIMED(C_VerifyInit, session, &mechanism, public_key);
  TIMED(C_Verify, session, bytes, 4, more, 128);
  require(p11->C_VerifyInit(session, &mechanism, public_key), "C_VerifyInit");
  TIMED(C_VerifyUpdate, session, bytes, 4);
  TIMED(C_VerifyFinal, session, more, 128);
}

static void encrypt_and_decrypt(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE public_key, CK_OBJECT_HANDLE private_key)
{
  CK_MECHANISM plain = {CKM_RSA_PKCS, NULL, 0};
  CK_BYTE bytes[128] = {0, 2}, more[512];
  CK_ULONG size = sizeof more;
  TIMED(C_EncryptInit, session, &plain, public_key);
  TIMED(C_Encrypt, session, bytes, 4, more, &size);
  size = sizeof more;
  TIMED(C_DecryptInit, session, &plain, private_key);
  TIMED(C_Decrypt, session, bytes, sizeof bytes, more, &size);
}

static void change(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE key, CK_BYTE *pin)
{
  CK_MECHANISM generation = {CKM_RSA_PKCS_KEY_PAIR_GEN, NULL, 0};
  CK_ULONG bits = 1024;
  CK_OBJECT_HANDLE made, other;
  CK_OBJECT_CLASS data = CKO_DATA, private_class = CKO_PRIVATE_KEY;
  CK_ATTRIBUTE public_template[] = {{CKA_MODULUS_BITS, &bits, sizeof bits}};
  CK_ATTRIBUTE private_template[] = {{CKA_TOKEN, &yes, 1}, {CKA_SIGN, &yes, 1}};
  CK_ATTRIBUTE object[] = {{CKA_CLASS, &data, sizeof data}, {CKA_TOKEN, &yes, 1}, {CKA_VALUE, "value", 5}};
  CK_ATTRIBUTE import[] = {{CKA_CLASS, &private_class, sizeof private_class}, {CKA_TOKEN, &yes, 1}};
  CK_ATTRIBUTE name = {CKA_LABEL, "another", 7}, label = {CKA_LABEL, NULL, 0};
  CK_ULONG size;
  TIMED(C_GenerateKeyPair, session, &generation, public_template, 1, private_template, 2, &made, &other);
  TIMED(C_CreateObject, session, object, 3, &made);
  TIMED(C_CreateObject, session, import, 2, &made);
  TIMED(C_SetAttributeValue, session, key, &name, 1);
  TIMED(C_GetAttributeValue, session, key, &label, 1);
  TIMED(C_GetObjectSize, session, key, &size);
  TIMED(C_CopyObject, session, key, NULL, 0, &made);
  TIMED(C_DestroyObject, session, key);
  TIMED(C_SetPIN, session, pin, strlen((char *)pin), pin, strlen((char *)pin));
}

/* The module's cache can answer this search only after the application has found the key once. */
static void search(CK_SESSION_HANDLE session)
{
  CK_OBJECT_HANDLE found;
  CK_ULONG count;
  CK_ATTRIBUTE label = {CKA_LABEL, "opener", 6};
  TIMED(C_FindObjectsInit, session, &label, 1);
  if (p11->C_FindObjects(session, &found, 1, &count) == CKR_OK) p11->C_FindObjectsFinal(session);
}

static void local(void)
{
  CK_ULONG count = 0;
  CK_SLOT_INFO slot;
  CK_TOKEN_INFO token;
  CK_SESSION_INFO info;
  CK_SESSION_HANDLE session;
  CK_MECHANISM_INFO mechanism;
  CK_MECHANISM sha256 = {CKM_SHA256, NULL, 0};
  CK_BYTE random[16], digest[32];
  CK_ULONG size = sizeof digest;
  TIMED(C_GetSlotList, CK_TRUE, NULL, &count);
  TIMED(C_GetSlotInfo, 0, &slot);
  TIMED(C_GetTokenInfo, 0, &token);
  TIMED(C_GetMechanismList, 0, NULL, &count);
  TIMED(C_GetMechanismInfo, 0, CKM_RSA_PKCS, &mechanism);
  TIMED(C_OpenSession, 0, CKF_SERIAL_SESSION, NULL, NULL, &session);
  TIMED(C_GetSessionInfo, session, &info);
  TIMED(C_DigestInit, session, &sha256);
  TIMED(C_Digest, session, random, 4, digest, &size);
  TIMED(C_GenerateRandom, session, random, sizeof random);
  TIMED(C_CloseSession, session);
}

int main(int count, char **arguments)
{
  if (count != 3) return 2;
  void *module = dlopen(arguments[1], RTLD_NOW | RTLD_LOCAL);
  CK_C_GetFunctionList get_list = module == NULL ? NULL : (CK_C_GetFunctionList)dlsym(module, "C_GetFunctionList");
  if (get_list == NULL) return 2;
  CK_BYTE *pin = (CK_BYTE *)arguments[2];
  require(get_list(&p11), "C_GetFunctionList");
  require(p11->C_Initialize(NULL), "C_Initialize");
  CK_SESSION_HANDLE session = open_session();
  require(p11->C_Login(session, CKU_USER, pin, strlen(arguments[2])), "C_Login");
  CK_OBJECT_HANDLE signer = find(session, "signer", CKA_SIGN), verifier = find(session, "signer", CKA_VERIFY);
  CK_OBJECT_HANDLE opener = find(session, "opener", CKA_DECRYPT), sealer = find(session, "opener", CKA_ENCRYPT);
  puts("ready");
  fflush(stdout);
  (void)getchar();
  is_clock_running = true;

  local();
  search(session);
  sign_and_verify(session, signer, verifier);
  encrypt_and_decrypt(session, sealer, opener);
  change(session, signer, pin);
  TIMED(C_Logout, session);
  TIMED(C_Login, session, CKU_USER, pin, strlen(arguments[2]));
  TIMED(C_CloseAllSessions, 0);
  TIMED(C_Finalize, NULL);
  TIMED(C_Initialize, NULL);
  session = open_session();
  printf("first ");
  search(session);
  TIMED(C_Finalize, NULL);
  return 0;
}
