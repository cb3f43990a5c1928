/*
 * Steps through a built addon's exponentiation, instruction by instruction: valgrind cannot run AVX-512.
 *   trace ADDON OFFSET OPERANDS < tasks
 * OFFSET is that of montgomery_power. OPERANDS has a line for each register of which an instruction makes an address: the
 * instruction's offset, and the register's number in a ucontext_t. For each task it prints the number of steps, and hashes of
 * where they were, of those registers, of the stack that is left behind and of the vector registers.
 */
#include <dlfcn.h>
#include <inttypes.h>
#include <link.h>
#include <signal.h>
#include <ucontext.h>

#include "tasks.h"

enum { MOST_CODE = 1 << 20, MOST_BYTES = 1024 };

static uint16_t operands[MOST_CODE];
static uintptr_t loaded_at;
static volatile uint64_t steps, path, addresses;

/* The same addresses for each task. */
static uint8_t modulus[MOST_BYTES], r_squared[MOST_BYTES], exponent[MOST_BYTES], number[MOST_BYTES];
static struct power task = {0, modulus, r_squared, exponent, 0, number};
static _Alignas(64) uint64_t stack[1 << 14], signal_stack[1 << 14], vectors[32 * 8];

static uint64_t mixed(uint64_t hash, uint64_t value)
{
  hash = (hash ^ value) * UINT64_C(0x9e3779b97f4a7c15);
  return hash ^ hash >> 32;
}

static uint64_t hash_of(const uint64_t *words, size_t size)
{
  uint64_t hash = 0;
  for (size_t i = 0; i < size / sizeof *words; i++) hash = mixed(hash, words[i]);
  return hash;
}

static void on_step(int signal, siginfo_t *info, void *context)
{
  (void)signal, (void)info;
  const greg_t *registers = ((ucontext_t *)context)->uc_mcontext.gregs;
  const uintptr_t offset = (uintptr_t)registers[REG_RIP] - loaded_at;
  steps++;
  path = mixed(path, offset);
  for (int i = 0; i < 16 && offset < MOST_CODE; i++)
    if (operands[offset] >> i & 1) addresses = mixed(addresses, (uint64_t)registers[i]);
}

#define EACH_ZMM ".irp n,0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21,22,23,24,25,26,27,28,29,30,31\n"

/* On our own stack, with nothing in any register that the function might save there, and a trap after each instruction. */
void step_through(const struct power *argument, uintptr_t function, uint64_t *stack_top, uint64_t *vectors_after);
__asm__(".text\nstep_through:\n"
        ".irp r,rbx,rbp,r12,r13,r14,r15,rcx\n push %\\r\n .endr\n"
        "mov %rsp, %rax\n mov %rdx, %rsp\n push %rax\n push %rax\n"
        ".irp r,rax,rbx,rcx,rbp,r8,r9,r10,r11,r12,r13,r14,r15\n xor %\\r, %\\r\n .endr\n"
        EACH_ZMM "vpxorq %zmm\\n, %zmm\\n, %zmm\\n\n .endr\n"
        "pushf\n orl $0x100, (%rsp)\n popf\n"
        "call *%rsi\n"
        "xor %eax, %eax\n pushf\n andl $~0x100, (%rsp)\n popf\n"
        "pop %rsp\n pop %rcx\n"
        EACH_ZMM "vmovdqu64 %zmm\\n, 64 * \\n(%rcx)\n .endr\n"
        ".irp r,r15,r14,r13,r12,rbp,rbx\n pop %\\r\n .endr\n"
        "vzeroupper\n ret\n");

int main(int count, char **arguments)
{
  if (count != 4) return 2;
  struct link_map *map;
  void *addon = dlopen(arguments[1], RTLD_NOW);
  if (addon == NULL || dlinfo(addon, RTLD_DI_LINKMAP, &map) != 0) return fprintf(stderr, "%s\n", dlerror()), 2;
  loaded_at = map->l_addr;
  const uintptr_t function = loaded_at + strtoul(arguments[2], NULL, 16);

  FILE *list = fopen(arguments[3], "r");
  if (list == NULL) return 2;
  for (unsigned offset, which; fscanf(list, "%x %u", &offset, &which) == 2;) {
    if (offset >= MOST_CODE) return 2;
    operands[offset] |= (uint16_t)(1 << which);
  }

  const struct sigaction action = {.sa_sigaction = on_step, .sa_flags = SA_SIGINFO | SA_ONSTACK};
  if (sigaltstack(&(stack_t){.ss_sp = signal_stack, .ss_size = sizeof signal_stack}, NULL) != 0) return 2;
  if (sigaction(SIGTRAP, &action, NULL) != 0) return 2;

  for (struct power given; read_task(&given); free_task(&given)) {
    task.length = given.length, task.exponent_length = given.exponent_length;
    memcpy(modulus, given.modulus, given.length);
    memcpy(r_squared, given.r_squared, given.length);
    memcpy(exponent, given.exponent, given.exponent_length);
    memcpy(number, given.number, given.length);
    memset(stack, 0, sizeof stack);
    steps = path = addresses = 0;
    step_through(&task, function, stack + sizeof stack / sizeof *stack, vectors);
    printf("%" PRIu64 " %" PRIx64 " %" PRIx64 " %" PRIx64 " %" PRIx64 "\n", steps, path, addresses, hash_of(stack, sizeof stack),
           hash_of(vectors, sizeof vectors));
  }
  return 0;
}
