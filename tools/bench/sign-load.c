/*
 * Signs through any PKCS#11 module as fast as it can, with one session per thread.
 * usage: sign-load MODULE LABEL MECHANISM THREADS SECONDS INPUT_SIZE <INPUTS; environment: THSM_PIN
 * Uses the first token. Writes "started" to stderr after the login, and the JSON that sign-load.ts reads to stdout.
 */
#include <dlfcn.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <p11-kit/pkcs11.h>

/* SAMPLE_EVERY is prime, so that the samples come from every position of a batch. */
enum { MAX_THREADS = 256, MAX_TIMED = 1 << 20, SAMPLE_EVERY = 101, MAX_VALUE = 512 };

static CK_FUNCTION_LIST *p11;
static CK_MECHANISM mechanism;
static CK_OBJECT_HANDLE key;
static CK_BYTE inputs[1 << 24];
static size_t input_size, input_count;
static double end_ms, latencies[MAX_TIMED];
static atomic_size_t calls;

#define CALL(function, ...) require(#function, p11->function(__VA_ARGS__))

static void require(const char *what, CK_RV result)
{
  if (result == CKR_OK) return;
  fprintf(stderr, "%s failed with 0x%lx\n", what, result);
  _Exit(1);
}

static double ms_of(clockid_t clock)
{
  struct timespec now;
  clock_gettime(clock, &now);
  return now.tv_sec * 1e3 + now.tv_nsec / 1e6;
}

static void print_hex(const CK_BYTE *bytes, size_t size)
{
  putchar('"');
  for (size_t i = 0; i < size; i++) printf("%02x", bytes[i]);
  putchar('"');
}

static void print_sample(size_t input, const CK_BYTE *signature, size_t size)
{
  static const char *separator = "";
  flockfile(stdout);
  printf("%s[%zu,", separator, input);
  print_hex(signature, size);
  putchar(']');
  separator = ",";
  funlockfile(stdout);
}

static CK_OBJECT_HANDLE find(CK_SESSION_HANDLE session, CK_OBJECT_CLASS class, char *label)
{
  CK_ATTRIBUTE wanted[] = {{CKA_CLASS, &class, sizeof class}, {CKA_LABEL, label, strlen(label)}};
  CK_OBJECT_HANDLE object;
  CK_ULONG found;
  CALL(C_FindObjectsInit, session, wanted, 2);
  CALL(C_FindObjects, session, &object, 1, &found);
  CALL(C_FindObjectsFinal, session);
  require("the search for the key", found == 1 ? CKR_OK : CKR_KEY_HANDLE_INVALID);
  return object;
}

static void *work(void *argument)
{
  CK_SESSION_HANDLE session = *(CK_SESSION_HANDLE *)argument;
  for (double begin; (begin = ms_of(CLOCK_MONOTONIC)) < end_ms;) {
    size_t call = calls++, input = call % input_count;
    CK_BYTE signature[MAX_VALUE];
    CK_ULONG size = sizeof signature;
    CALL(C_SignInit, session, &mechanism, key);
    CALL(C_Sign, session, inputs + input * input_size, input_size, signature, &size);
    if (call < MAX_TIMED) latencies[call] = ms_of(CLOCK_MONOTONIC) - begin;
    if (call % SAMPLE_EVERY == 0) print_sample(input, signature, size);
  }
  return NULL;
}

static int ascending(const void *a, const void *b)
{
  double difference = *(const double *)a - *(const double *)b;
  return (difference > 0) - (difference < 0);
}

int main(int count, char **arguments)
{
  char *pin = getenv("THSM_PIN");
  if (count != 7 || pin == NULL) return 2;
  void *module = dlopen(arguments[1], RTLD_NOW | RTLD_LOCAL);
  CK_C_GetFunctionList get_list = module == NULL ? NULL : (CK_C_GetFunctionList)dlsym(module, "C_GetFunctionList");
  mechanism.mechanism = atol(arguments[3]);
  long threads = atol(arguments[4]);
  input_size = atol(arguments[6]);
  input_count = input_size == 0 ? 0 : fread(inputs, input_size, sizeof inputs / input_size, stdin);
  if (get_list == NULL || threads < 1 || threads > MAX_THREADS || input_count == 0) return 2;

  require("C_GetFunctionList", get_list(&p11));
  CALL(C_Initialize, &(CK_C_INITIALIZE_ARGS){.flags = CKF_OS_LOCKING_OK});
  CK_SLOT_ID slots[16];
  CALL(C_GetSlotList, CK_TRUE, slots, &(CK_ULONG){16});
  CK_SESSION_HANDLE sessions[MAX_THREADS];
  for (long i = 0; i < threads; i++) CALL(C_OpenSession, slots[0], CKF_SERIAL_SESSION, NULL, NULL, &sessions[i]);
  CALL(C_Login, sessions[0], CKU_USER, (CK_BYTE *)pin, strlen(pin));
  key = find(sessions[0], CKO_PRIVATE_KEY, arguments[2]);
  CK_BYTE value[MAX_VALUE];
  CK_ATTRIBUTE public = {mechanism.mechanism == CKM_RSA_PKCS ? CKA_MODULUS : CKA_EC_POINT, value, sizeof value};
  CALL(C_GetAttributeValue, sessions[0], find(sessions[0], CKO_PUBLIC_KEY, arguments[2]), &public, 1);
  printf("{\"publicValue\":");
  print_hex(value, public.ulValueLen);
  printf(",\"samples\":[");

  fputs("started\n", stderr);
  double begin_ms = ms_of(CLOCK_MONOTONIC), processor_ms = ms_of(CLOCK_PROCESS_CPUTIME_ID);
  end_ms = begin_ms + 1e3 * atof(arguments[5]);
  pthread_t running[MAX_THREADS];
  for (long i = 0; i < threads; i++) {
    if (pthread_create(&running[i], NULL, work, &sessions[i]) != 0) return 3;
  }
  for (long i = 0; i < threads; i++) pthread_join(running[i], NULL);
  printf("],\"signatures\":%zu,\"elapsedMs\":%f,\"processorMs\":%f", (size_t)calls, ms_of(CLOCK_MONOTONIC) - begin_ms,
         ms_of(CLOCK_PROCESS_CPUTIME_ID) - processor_ms);
  size_t timed = calls < MAX_TIMED ? calls : MAX_TIMED;
  qsort(latencies, timed, sizeof *latencies, ascending);
  printf(",\"maxMs\":%f", latencies[timed > 0 ? timed - 1 : 0]);
  printf(",\"medianMs\":%f,\"p99Ms\":%f}\n", latencies[timed / 2], latencies[timed * 99 / 100]);
  CALL(C_Finalize, NULL);
  return 0;
}
