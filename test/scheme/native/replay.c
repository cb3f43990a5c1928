/*
 * Replays calls of base/addon/elliptic/operations.h from standard input. A call is the operation, the curve, the output, a byte for
 * each input that is 1 if it is secret, and the inputs. Each follows its length in four bytes. The program prints each status and
 * output. Valgrind treats the secret inputs as undefined, and so reports every branch and address that depends on them.
 * With an argument, the program leaks each output on purpose, to show that the tracking reaches it.
 */
#include <stdio.h>
#include <stdlib.h>
#include <valgrind/memcheck.h>

#include "elliptic/operations.h"

static bytes allocate(size_t length) { return (bytes){malloc(length), length}; }

static bytes next(void)
{
  uint32_t length;
  if (fread(&length, sizeof length, 1, stdin) != 1) exit(0);
  const bytes field = allocate(length);
  if (fread(field.at, 1, length, stdin) != length) exit(2);
  return field;
}

int main(int count, char **arguments)
{
  static volatile uint8_t table[256];
  for (;;) {
    const bytes name = next(), curve = next(), out = next(), is_secret = next();
    bytes in[MAX_ARGUMENTS];
    for (size_t i = 0; i < MAX_ARGUMENTS; i++) {
      in[i] = i < is_secret.length ? next() : allocate(0);
      if (i < is_secret.length && is_secret.at[i]) VALGRIND_MAKE_MEM_UNDEFINED(in[i].at, in[i].length);
    }
    const int status = run_operation((char *)name.at, (char *)curve.at, out, in);
    if (count > 1 && strcmp(arguments[1], "branch") == 0 && out.at[out.length - 2] > 127) table[0]++;
    if (count > 1 && strcmp(arguments[1], "address") == 0) table[out.at[out.length - 2]]++;
    VALGRIND_MAKE_MEM_DEFINED(out.at, out.length);
    printf("%d:", status);
    for (size_t i = 0; i < out.length; i++) printf("%02x", out.at[i]);
    puts("");
    for (size_t i = 0; i < MAX_ARGUMENTS; i++) free(in[i].at);
    free(name.at), free(curve.at), free(out.at), free(is_secret.at);
  }
}
