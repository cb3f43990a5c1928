/* A process whose main thread has ended while another still runs, as after a SIGKILL during an fsync. */
#include <pthread.h>
#include <unistd.h>

static void *linger(void *unused) {
  sleep(60);
  return unused;
}

int main(void) {
  pthread_t thread;
  if (pthread_create(&thread, NULL, linger, NULL) != 0) return 1;
  pthread_exit(NULL);
}
