/*
 * Signs through the PKCS#11 module from several threads, and writes down every call.
 * usage: module-load MODULE PINFILE LABEL THREADS PAUSE_MS OUT MECHANISM; environment: THSM_PKCS11_CONF
 * Ends on SIGTERM, after the calls that are in flight. Each call is a line of OUT, as calls.ts reads it:
 * thread, begin and end in ms, return value, digest, signature or "-".
 */
#include <dlfcn.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <p11-kit/pkcs11.h>

enum { DIGEST = 32, PREFIX = 19, MOST_THREADS = 64, AGAIN_MS = 500 };

static CK_FUNCTION_LIST *p11;
static const char *pin_file, *label;
static long pause_ms;
static CK_MECHANISM_TYPE mechanism_type;
static FILE *out;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static volatile sig_atomic_t is_stopped;

static void stop(int signal)
{
  (void)signal;
  is_stopped = 1;
}

static int64_t now_ms(void)
{
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void sleep_ms(long ms)
{
  struct timespec time = {ms / 1000, ms % 1000 * 1000000};
  (void)nanosleep(&time, NULL);
}

static void write_down(long thread, int64_t begin, CK_RV rv, const CK_BYTE *digest, const CK_BYTE *signature,
                       CK_ULONG size)
{
  int64_t end = now_ms();
  pthread_mutex_lock(&lock);
  fprintf(out, "%ld %lld %lld 0x%lx ", thread, (long long)begin, (long long)end, rv);
  for (int i = 0; digest != NULL && i < DIGEST; i++) fprintf(out, "%02x", digest[i]);
  fputs(digest == NULL ? "- " : " ", out);
  for (CK_ULONG i = 0; i < size; i++) fprintf(out, "%02x", signature[i]);
  fputs(size == 0 ? "-\n" : "\n", out);
  fflush(out);
  pthread_mutex_unlock(&lock);
}

/* Logs in and finds the key: once, and again after an answer that says so. */
static CK_RV open_key(CK_SESSION_HANDLE *session, CK_OBJECT_HANDLE *key)
{
  char pin[256] = "";
  FILE *file = fopen(pin_file, "r");
  if (file == NULL || fgets(pin, sizeof pin, file) == NULL) return CKR_PIN_INCORRECT;
  fclose(file);
  pin[strcspn(pin, "\n")] = 0;

  CK_RV rv = p11->C_OpenSession(0, CKF_SERIAL_SESSION, NULL, NULL, session);
  if (rv == CKR_OK) rv = p11->C_Login(*session, CKU_USER, (CK_BYTE *)pin, strlen(pin));
  if (rv != CKR_OK && rv != CKR_USER_ALREADY_LOGGED_IN) return rv;
  CK_OBJECT_CLASS private_key = CKO_PRIVATE_KEY;
  CK_ATTRIBUTE wanted[] = {{CKA_CLASS, &private_key, sizeof private_key}, {CKA_LABEL, (char *)label, strlen(label)}};
  CK_ULONG found = 0;
  rv = p11->C_FindObjectsInit(*session, wanted, 2);
  if (rv == CKR_OK) rv = p11->C_FindObjects(*session, key, 1, &found);
  if (rv == CKR_OK) rv = p11->C_FindObjectsFinal(*session);
  return rv == CKR_OK && found != 1 ? CKR_KEY_HANDLE_INVALID : rv;
}

static int must_open_again(CK_RV rv)
{
  return rv == CKR_SESSION_HANDLE_INVALID || rv == CKR_USER_NOT_LOGGED_IN || rv == CKR_KEY_HANDLE_INVALID ||
         rv == CKR_OBJECT_HANDLE_INVALID;
}

static void *work(void *argument)
{
  long thread = (long)(intptr_t)argument;
  CK_SESSION_HANDLE session = 0;
  CK_OBJECT_HANDLE key = 0;
  CK_MECHANISM mechanism = {mechanism_type, NULL, 0};
  /* Only RSA takes the DigestInfo. */
  size_t skipped = mechanism_type == CKM_RSA_PKCS ? 0 : PREFIX;
  CK_BYTE info[PREFIX + DIGEST] = {0x30, 0x31, 0x30, 0x0d, 0x06, 0x09, 0x60, 0x86, 0x48, 0x01,
                                   0x65, 0x03, 0x04, 0x02, 0x01, 0x05, 0x00, 0x04, 0x20};
  int is_open = 0;
  for (int64_t i = 0; !is_stopped; i++) {
    int64_t begin = now_ms();
    if (!is_open) {
      CK_RV rv = open_key(&session, &key);
      is_open = rv == CKR_OK;
      if (!is_open) {
        write_down(thread, begin, rv, NULL, NULL, 0);
        sleep_ms(AGAIN_MS);
        continue;
      }
    }
    /* Never the same twice. */
    memcpy(info + PREFIX, &thread, 8);
    memcpy(info + PREFIX + 8, &i, 8);
    memcpy(info + PREFIX + 16, &begin, 8);
    CK_BYTE signature[512];
    CK_ULONG size = sizeof signature;
    begin = now_ms();
    CK_RV rv = p11->C_SignInit(session, &mechanism, key);
    if (rv == CKR_OK) rv = p11->C_Sign(session, info + skipped, sizeof info - skipped, signature, &size);
    write_down(thread, begin, rv, info + PREFIX, signature, rv == CKR_OK ? size : 0);
    if (must_open_again(rv)) is_open = 0;
    sleep_ms(pause_ms);
  }
  return NULL;
}

int main(int count, char **arguments)
{
  if (count != 8) return 2;
  void *module = dlopen(arguments[1], RTLD_NOW | RTLD_LOCAL);
  CK_C_GetFunctionList get_list = module == NULL ? NULL : (CK_C_GetFunctionList)dlsym(module, "C_GetFunctionList");
  pin_file = arguments[2];
  label = arguments[3];
  long threads = atol(arguments[4]);
  pause_ms = atol(arguments[5]);
  mechanism_type = strtoul(arguments[7], NULL, 10);
  out = fopen(arguments[6], "a");
  if (get_list == NULL || out == NULL || threads < 1 || threads > MOST_THREADS) return 2;
  signal(SIGTERM, stop);
  CK_C_INITIALIZE_ARGS locking = {.flags = CKF_OS_LOCKING_OK};
  if (get_list(&p11) != CKR_OK || p11->C_Initialize(&locking) != CKR_OK) return 3;
  pthread_t running[MOST_THREADS];
  for (long i = 0; i < threads; i++) {
    if (pthread_create(&running[i], NULL, work, (void *)(intptr_t)i) != 0) return 4;
  }
  for (long i = 0; i < threads; i++) pthread_join(running[i], NULL);
  p11->C_Finalize(NULL);
  return 0;
}
