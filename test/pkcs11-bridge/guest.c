/*
 * A program that is as careless as others are, and must go on all the same: it cancels threads, closes descriptors that
 * are not its own, gets signals, and has a standard error that nobody reads.
 * usage: guest MODULE SCENARIO [ARGUMENT]; exits 0 when every expectation held.
 */
#include <dirent.h>
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "expect.h"

CK_FUNCTION_LIST *p11;
atomic_int failures;

enum { PRIVATE_KEY = 3, FILES = 16 };

static CK_SESSION_HANDLE open_session(void)
{
  CK_SESSION_HANDLE session = 0;
  EXPECT(p11->C_OpenSession(0, CKF_SERIAL_SESSION | CKF_RW_SESSION, NULL, NULL, &session), CKR_OK);
  return session;
}

static CK_RV login(CK_SESSION_HANDLE session) { return p11->C_Login(session, CKU_USER, (CK_BYTE *)"1234", 4); }

static CK_RV sign(CK_SESSION_HANDLE session)
{
  CK_MECHANISM rsa = {CKM_RSA_PKCS, NULL, 0};
  CK_BYTE data[32] = {0}, signature[256];
  CK_ULONG size = sizeof signature;
  CK_RV result = p11->C_SignInit(session, &rsa, PRIVATE_KEY);
  return result == CKR_OK ? p11->C_Sign(session, data, sizeof data, signature, &size) : result;
}

/* The slot differs each time, because the module logs the same line only once a minute. */
static void cause_line(void)
{
  static CK_SLOT_ID slot = 100;
  CK_SLOT_INFO info;
  EXPECT(p11->C_GetSlotInfo(slot++, &info), CKR_SLOT_ID_INVALID);
}

static long now_ms(void)
{
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static int open_descriptors(void)
{
  int count = 0;
  DIR *directory = opendir("/proc/self/fd");
  while (readdir(directory) != NULL) count++;
  closedir(directory);
  return count;
}

static void *sign_for_ever(void *unused)
{
  CK_SESSION_HANDLE own = open_session();
  for (;;) (void)sign(own);
  return unused;
}

/* Wherever a thread is when it is told to end, the others sign, and children begin anew. */
static void test_cancelled(void)
{
  CK_SESSION_HANDLE session = open_session();
  EXPECT(login(session), CKR_OK);
  EXPECT(sign(session), CKR_OK);
  int before = open_descriptors();
  for (int i = 0; i < 100; i++) {
    pthread_t thread;
    void *end;
    pthread_create(&thread, NULL, sign_for_ever, NULL);
    usleep((useconds_t)(i * 50));
    pthread_cancel(thread);
    pthread_join(thread, &end);
    HOLDS(end == PTHREAD_CANCELED);
    EXPECT(sign(session), CKR_OK);
  }
  HOLDS(open_descriptors() <= before + 1);
  pid_t child = fork();
  if (child == 0) _exit(p11->C_Initialize(NULL) == CKR_OK ? 0 : 1);
  int status;
  HOLDS(waitpid(child, &status, 0) == child && status == 0);
}

/* In a mount namespace of its own: a logger that only this program sees. */
static int listen_as_logger(int type)
{
  struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = "/dev/log"};
  int fd = socket(AF_UNIX, type | SOCK_CLOEXEC, 0);
  HOLDS(mount("none", "/dev", "tmpfs", 0, NULL) == 0);
  HOLDS(bind(fd, (struct sockaddr *)&address, sizeof address) == 0);
  if (type == SOCK_STREAM) HOLDS(listen(fd, 8) == 0);
  return fd;
}

static void expect_line(int fd)
{
  char text[700] = "";
  HOLDS(recv(fd, text, sizeof text - 1, 0) > 0);
  HOLDS(strncmp(text, "<28>guest[", 10) == 0);
  HOLDS(strstr(text, "]: thsm-pkcs11: C_GetSlotInfo returns CKR_SLOT_ID_INVALID: there is no slot") != NULL);
}

static void test_stopped_logger(void)
{
  int logger = listen_as_logger(SOCK_DGRAM);
  cause_line();
  expect_line(logger);
  struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = "/dev/log"};
  int other = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0);
  while (sendto(other, "x", 1, 0, (struct sockaddr *)&address, sizeof address) == 1) {}
  /* The logger never reads, so a module that waits for it never returns. */
  cause_line();
}

static void test_stream_logger(void)
{
  int logger = listen_as_logger(SOCK_STREAM);
  cause_line();
  int connection = accept(logger, NULL, NULL);
  expect_line(connection);
}

/* Daemons close all descriptors. What they open then is theirs, and whoever is at the other end reads nothing of ours. */
static void test_closed_descriptors(void)
{
  int logger = listen_as_logger(SOCK_DGRAM);
  cause_line();
  expect_line(logger);
  for (int fd = 3; fd < 64; fd++) close(fd);
  int files[FILES];
  for (int i = 0; i < FILES; i += 2) HOLDS(socketpair(AF_UNIX, SOCK_STREAM, 0, files + i) == 0);
  cause_line();
  for (int i = 0; i < FILES; i++) {
    char byte;
    HOLDS(recv(files[i], &byte, 1, MSG_DONTWAIT) == -1);
    HOLDS(send(files[i], "x", 1, MSG_NOSIGNAL) == 1);
    HOLDS(recv(files[i ^ 1], &byte, 1, MSG_DONTWAIT) == 1);
  }
}

/* With THSM_PKCS11_DEBUG. Whatever standard error is, this program is still there afterwards. */
static void test_standard_error(void)
{
  int report = dup(STDERR_FILENO), ends[2];

  HOLDS(pipe(ends) == 0);
  close(ends[0]);
  dup2(ends[1], STDERR_FILENO);
  cause_line();

  HOLDS(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0);
  close(ends[0]);
  dup2(ends[1], STDERR_FILENO);
  cause_line();

  /* Full, and nobody reads; O_NONBLOCK only while it is filled. */
  HOLDS(pipe(ends) == 0);
  fcntl(ends[1], F_SETFL, O_NONBLOCK);
  while (write(ends[1], "x", 1) == 1) {}
  fcntl(ends[1], F_SETFL, 0);
  dup2(ends[1], STDERR_FILENO);
  cause_line();
  HOLDS((fcntl(STDERR_FILENO, F_GETFL) & O_NONBLOCK) == 0);

  char name[] = "/tmp/thsm-guest-XXXXXX";
  int file = mkstemp(name);
  unlink(name);
  struct rlimit none = {.rlim_cur = 0, .rlim_max = RLIM_INFINITY};
  HOLDS(getrlimit(RLIMIT_FSIZE, &none) == 0);
  none.rlim_cur = 0;
  HOLDS(setrlimit(RLIMIT_FSIZE, &none) == 0);
  dup2(file, STDERR_FILENO);
  cause_line();

  sigset_t pending;
  dup2(report, STDERR_FILENO);
  HOLDS(sigpending(&pending) == 0 && sigismember(&pending, SIGPIPE) == 0 && sigismember(&pending, SIGXFSZ) == 0);
}

static long until;

static void *count_signatures(void *count)
{
  CK_SESSION_HANDLE own = open_session();
  while (now_ms() < until) {
    EXPECT(sign(own), CKR_OK);
    *(int *)count += 1;
  }
  return NULL;
}

/* More threads than the daemon takes connections: all get on, one like the other. */
static void test_turns(void)
{
  enum { THREADS = 16 };
  pthread_t threads[THREADS];
  int counts[THREADS] = {0}, least = 1 << 30, most = 0;
  EXPECT(login(open_session()), CKR_OK);
  until = now_ms() + 2000;
  for (int i = 0; i < THREADS; i++) pthread_create(&threads[i], NULL, count_signatures, &counts[i]);
  for (int i = 0; i < THREADS; i++) {
    pthread_join(threads[i], NULL);
    if (counts[i] < least) least = counts[i];
    if (counts[i] > most) most = counts[i];
  }
  fprintf(stderr, "%d to %d signatures a thread\n", least, most);
  HOLDS(least >= 5 && 2 * least >= most);
}

static void *search(void *barrier)
{
  CK_SESSION_HANDLE own = open_session();
  pthread_barrier_wait(barrier);
  EXPECT(p11->C_FindObjectsInit(own, NULL, 0), CKR_OK);
  return NULL;
}

/* Threads that search at the same time. */
static void test_searches(void)
{
  enum { THREADS = 32 };
  pthread_t threads[THREADS];
  pthread_barrier_t barrier;
  pthread_barrier_init(&barrier, NULL, THREADS);
  for (int i = 0; i < THREADS; i++) pthread_create(&threads[i], NULL, search, &barrier);
  for (int i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
}

/* What a list of keys costs: prints the kilobytes. */
static void test_memory(void)
{
  struct rusage before, after;
  CK_SESSION_HANDLE session = open_session();
  HOLDS(getrusage(RUSAGE_SELF, &before) == 0);
  EXPECT(p11->C_FindObjectsInit(session, NULL, 0), CKR_OK);
  HOLDS(getrusage(RUSAGE_SELF, &after) == 0);
  printf("%ld\n", after.ru_maxrss - before.ru_maxrss);
}

/* What the token does not have, asked for again and again. */
static void test_mechanisms(void)
{
  CK_MECHANISM pair = {CKM_DSA_KEY_PAIR_GEN, NULL, 0}, dsa = {CKM_DSA, NULL, 0}, sha1 = {CKM_SHA1_RSA_PKCS, NULL, 0};
  CK_SESSION_HANDLE session = open_session();
  CK_OBJECT_HANDLE one, other;
  EXPECT(login(session), CKR_OK);
  for (int i = 0; i < 3; i++) {
    EXPECT(p11->C_GenerateKeyPair(session, &pair, NULL, 0, NULL, 0, &one, &other), CKR_MECHANISM_INVALID);
    EXPECT(p11->C_SignInit(session, &dsa, PRIVATE_KEY), CKR_MECHANISM_INVALID);
    EXPECT(p11->C_SignInit(session, &sha1, PRIVATE_KEY), CKR_MECHANISM_INVALID);
  }
}

/* Opens ARGUMENT connections, says so, and signs once when told: prints the result and the milliseconds. */
static void test_sign_once(const char *argument)
{
  int count = atoi(argument);
  CK_SESSION_HANDLE session = open_session();
  EXPECT(login(session), CKR_OK);
  pthread_t threads[64];
  int counts[64] = {0};
  until = now_ms() + 500;
  for (int i = 0; i < count; i++) pthread_create(&threads[i], NULL, count_signatures, &counts[i]);
  for (int i = 0; i < count; i++) pthread_join(threads[i], NULL);
  puts("ready");
  fflush(stdout);
  HOLDS(getchar() == '\n');
  long start = now_ms();
  CK_RV result = sign(session);
  printf("0x%lx %ld\n", result, now_ms() - start);
}

static void ignore(int number) { (void)number; }

/* A timer that interrupts every pause, as a profiler has one. */
static void test_signals(void)
{
  /* System calls that a signal interrupts are not begun again by themselves. */
  struct sigaction action = {.sa_handler = ignore};
  struct itimerval often = {{0, 1000}, {0, 1000}};
  HOLDS(sigaction(SIGALRM, &action, NULL) == 0 && setitimer(ITIMER_REAL, &often, NULL) == 0);

  CK_SESSION_HANDLE session = open_session();
  long start = now_ms();
  CK_RV result = login(session);
  printf("0x%lx %ld\n", result, now_ms() - start);
}

static void test_login(void)
{
  long start = now_ms();
  CK_RV result = login(open_session());
  printf("0x%lx %ld\n", result, now_ms() - start);
}

int main(int count, char **arguments)
{
  const char *scenario = count > 2 ? arguments[2] : "", *argument = count > 3 ? arguments[3] : "0";
  void *module = dlopen(count > 1 ? arguments[1] : "", RTLD_NOW | RTLD_LOCAL);
  CK_C_GetFunctionList get = module == NULL ? NULL : (CK_C_GetFunctionList)dlsym(module, "C_GetFunctionList");
  if (get == NULL || get(&p11) != CKR_OK) {
    fprintf(stderr, "%s\n", dlerror());
    return 2;
  }
  EXPECT(p11->C_Initialize(NULL), CKR_OK);
  if (strcmp(scenario, "cancelled") == 0) test_cancelled();
  else if (strcmp(scenario, "stopped-logger") == 0) test_stopped_logger();
  else if (strcmp(scenario, "stream-logger") == 0) test_stream_logger();
  else if (strcmp(scenario, "closed-descriptors") == 0) test_closed_descriptors();
  else if (strcmp(scenario, "standard-error") == 0) test_standard_error();
  else if (strcmp(scenario, "turns") == 0) test_turns();
  else if (strcmp(scenario, "searches") == 0) test_searches();
  else if (strcmp(scenario, "memory") == 0) test_memory();
  else if (strcmp(scenario, "mechanisms") == 0) test_mechanisms();
  else if (strcmp(scenario, "sign-once") == 0) test_sign_once(argument);
  else if (strcmp(scenario, "signals") == 0) test_signals();
  else if (strcmp(scenario, "login") == 0) test_login();
  else return 2;
  EXPECT(p11->C_Finalize(NULL), CKR_OK);
  return failures == 0 ? 0 : 1;
}
