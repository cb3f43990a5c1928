/* Blocks have sizes that are powers of two. They share pages, so that thousands of keys fit into the usual RLIMIT_MEMLOCK. */
#include "locked.h"

#include <pthread.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

enum { SMALLEST = 64, CLASSES = 16, CHUNK = 32 * 1024, DEEPEST_STACK = 32 * 1024 };

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
/* A free block begins with the address of the next one. */
static void *free_blocks[CLASSES];
static uint8_t *unused;
static size_t unused_length;
static bool has_lock_failed;

static size_t class_of(size_t length)
{
  size_t class = 0;
  while (class < CLASSES && (size_t)SMALLEST << class < length) class++;
  return class;
}

static void *new_block(size_t size)
{
  if (size > unused_length) {
    const size_t length = size > CHUNK ? size : CHUNK;
    void *chunk = mmap(NULL, length, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (chunk == MAP_FAILED) return NULL;
    if (mlock(chunk, length) != 0) has_lock_failed = true;
    madvise(chunk, length, MADV_DONTDUMP);
    madvise(chunk, length, MADV_DONTFORK);
    unused = chunk;
    unused_length = length;
  }
  unused_length -= size;
  return unused + unused_length;
}

void *locked_allocate(size_t length)
{
  const size_t class = class_of(length);
  if (class == CLASSES) return NULL;
  pthread_mutex_lock(&mutex);
  void *block = free_blocks[class];
  if (block == NULL) {
    block = new_block((size_t)SMALLEST << class);
  } else {
    memcpy(&free_blocks[class], block, sizeof(void *));
    memset(block, 0, sizeof(void *));
  }
  pthread_mutex_unlock(&mutex);
  return block;
}

void locked_free(void *block, size_t length)
{
  if (block == NULL) return;
  const size_t class = class_of(length);
  explicit_bzero(block, length);
  pthread_mutex_lock(&mutex);
  memcpy(block, &free_blocks[class], sizeof(void *));
  free_blocks[class] = block;
  pthread_mutex_unlock(&mutex);
}

bool is_all_locked(void)
{
  pthread_mutex_lock(&mutex);
  const bool result = !has_lock_failed;
  pthread_mutex_unlock(&mutex);
  return result;
}

__attribute__((noinline)) void wipe_temporaries(void)
{
  uint8_t stack[DEEPEST_STACK];
  explicit_bzero(stack, sizeof stack);
#ifdef __x86_64__
  /* memcpy leaves what it copied in these registers, and the next signal would save them on the stack. */
  if (__builtin_cpu_supports("avx"))
    __asm__ volatile("vzeroall" ::: "xmm0", "xmm1", "xmm2", "xmm3", "xmm4", "xmm5", "xmm6", "xmm7", "xmm8", "xmm9", "xmm10",
                     "xmm11", "xmm12", "xmm13", "xmm14", "xmm15");
#ifndef __AVX512F__
  /* Without that macro the compiler does not use these registers, but the C library does. */
  if (__builtin_cpu_supports("avx512vl"))
    __asm__ volatile(".irp n,16,17,18,19,20,21,22,23,24,25,26,27,28,29,30,31\nvpxord %xmm\\n,%xmm\\n,%xmm\\n\n.endr");
#endif
#endif
}
