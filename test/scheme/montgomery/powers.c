/*
 * Prints the power of each task. To valgrind all its numbers are undefined, so that it reports a branch or an address that
 * depends on one. `powers branch` and `powers address` make one depend on the result.
 */
#include <valgrind/memcheck.h>

#include "tasks.h"

static volatile uint8_t table[256];

int main(int count, char **arguments)
{
  const char *leak = count > 1 ? arguments[1] : "";
  for (struct power task; read_task(&task); free_task(&task)) {
    VALGRIND_MAKE_MEM_UNDEFINED(task.exponent, task.exponent_length);
    /* The planted leaks are the exponent's alone: it is followed all the way to the result. */
    if (*leak == '\0') {
      VALGRIND_MAKE_MEM_UNDEFINED(task.modulus, task.length);
      VALGRIND_MAKE_MEM_UNDEFINED(task.r_squared, task.length);
      VALGRIND_MAKE_MEM_UNDEFINED(task.number, task.length);
    }
    montgomery_power(&task);
    if (strcmp(leak, "branch") == 0 && task.number[0] % 2 == 1) table[0] = 1;
    if (strcmp(leak, "address") == 0) table[task.number[0]] = 1;
    VALGRIND_MAKE_MEM_DEFINED(task.number, task.length);
    for (size_t i = 0; i < task.length; i++) printf("%02x", task.number[i]);
    printf("\n");
  }
  return 0;
}
