/*
 * An application with P-256 keys, on the first token of any PKCS#11 module. Key number i has the CKA_ID i, in four bytes.
 * usage: key-calls MODULE; environment: THSM_PIN
 * Each line of its input is "find|sign|generate FIRST KEYS THREADS MILLISECONDS". It calls in turn for KEYS keys from
 * FIRST on, at least once, and then prints the number of calls. A line of "sign" first searches for keys that are new to it.
 */
#include <arpa/inet.h>
#include <dlfcn.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <p11-kit/pkcs11.h>

/* STRIDE is prime, so that a short run searches in all parts of a large token. */
enum { MAX_THREADS = 64, MAX_SIGNING_KEYS = 4096, STRIDE = 1000003 };

static CK_FUNCTION_LIST *p11;
static CK_OBJECT_HANDLE handles[MAX_SIGNING_KEYS];
static char action[16];
static unsigned first, keys;
static double end_ms;
static atomic_ulong calls, digests;

#define CALL(function, ...) require(#function, p11->function(__VA_ARGS__))

static void require(const char *what, CK_RV result)
{
  if (result == CKR_OK) return;
  fprintf(stderr, "%s failed with 0x%lx\n", what, result);
  _Exit(1);
}

static double now_ms(void)
{
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1e3 + now.tv_nsec / 1e6;
}

static CK_OBJECT_HANDLE find(CK_SESSION_HANDLE session, unsigned key)
{
  uint32_t id = htonl(key);
  CK_OBJECT_CLASS class = CKO_PRIVATE_KEY;
  CK_ATTRIBUTE wanted[] = {{CKA_CLASS, &class, sizeof class}, {CKA_ID, &id, sizeof id}};
  CK_OBJECT_HANDLE object;
  CK_ULONG found;
  CALL(C_FindObjectsInit, session, wanted, 2);
  CALL(C_FindObjects, session, &object, 1, &found);
  CALL(C_FindObjectsFinal, session);
  require("the search for a key", found == 1 ? CKR_OK : CKR_KEY_HANDLE_INVALID);
  return object;
}

static void sign(CK_SESSION_HANDLE session, unsigned key)
{
  uint64_t digest[4] = {1, digests++, (uint64_t)end_ms};
  CK_BYTE signature[64];
  CALL(C_SignInit, session, &(CK_MECHANISM){.mechanism = CKM_ECDSA}, handles[key]);
  CALL(C_Sign, session, (CK_BYTE *)digest, sizeof digest, signature, &(CK_ULONG){sizeof signature});
}

static void generate(CK_SESSION_HANDLE session, unsigned key)
{
  uint32_t id = htonl(key);
  CK_BBOOL yes = CK_TRUE;
  CK_BYTE curve[] = {0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07};
  CK_ATTRIBUTE public[] = {{CKA_TOKEN, &yes, 1}, {CKA_ID, &id, sizeof id}, {CKA_EC_PARAMS, curve, sizeof curve}};
  CK_ATTRIBUTE private[] = {{CKA_TOKEN, &yes, 1}, {CKA_ID, &id, sizeof id}, {CKA_SIGN, &yes, 1}};
  CK_OBJECT_HANDLE pair[2];
  CK_MECHANISM mechanism = {.mechanism = CKM_EC_KEY_PAIR_GEN};
  CALL(C_GenerateKeyPair, session, &mechanism, public, 3, private, 3, &pair[0], &pair[1]);
}

static void *work(void *argument)
{
  CK_SESSION_HANDLE session = *(CK_SESSION_HANDLE *)argument;
  do {
    unsigned long call = calls++;
    if (strcmp(action, "find") == 0) find(session, first + call * STRIDE % keys);
    else if (strcmp(action, "sign") == 0) sign(session, first + call % keys);
    else generate(session, first + call % keys);
  } while (now_ms() < end_ms);
  return NULL;
}

int main(int count, char **arguments)
{
  char *pin = getenv("THSM_PIN");
  void *module = count == 2 ? dlopen(arguments[1], RTLD_NOW | RTLD_LOCAL) : NULL;
  CK_C_GetFunctionList get_list = module == NULL ? NULL : (CK_C_GetFunctionList)dlsym(module, "C_GetFunctionList");
  if (get_list == NULL || pin == NULL) return 2;
  require("C_GetFunctionList", get_list(&p11));
  CALL(C_Initialize, &(CK_C_INITIALIZE_ARGS){.flags = CKF_OS_LOCKING_OK});
  CK_SLOT_ID slots[16];
  CALL(C_GetSlotList, CK_TRUE, slots, &(CK_ULONG){16});
  CK_SESSION_HANDLE sessions[MAX_THREADS];
  for (int i = 0; i < MAX_THREADS; i++)
    CALL(C_OpenSession, slots[0], CKF_SERIAL_SESSION | CKF_RW_SESSION, NULL, NULL, &sessions[i]);
  CALL(C_Login, sessions[0], CKU_USER, (CK_BYTE *)pin, strlen(pin));

  for (unsigned threads, ms; scanf("%15s %u %u %u %u", action, &first, &keys, &threads, &ms) == 5;) {
    if (keys == 0 || threads > MAX_THREADS) return 2;
    for (unsigned key = first; strcmp(action, "sign") == 0 && key < first + keys; key++) {
      if (key >= MAX_SIGNING_KEYS) return 2;
      if (handles[key] == CK_INVALID_HANDLE) handles[key] = find(sessions[0], key);
    }
    calls = 0;
    end_ms = now_ms() + ms;
    pthread_t running[MAX_THREADS];
    for (unsigned i = 0; i < threads; i++) {
      if (pthread_create(&running[i], NULL, work, &sessions[i]) != 0) return 3;
    }
    for (unsigned i = 0; i < threads; i++) pthread_join(running[i], NULL);
    printf("%lu\n", (unsigned long)calls);
    fflush(stdout);
  }
  CALL(C_Finalize, NULL);
  return 0;
}
