/*
 * Montgomery multiplication with 52-bit digits, eight per instruction (Gueron and Krasnov, "Accelerating Big
 * Integer Arithmetic Using Intel IFMA Extensions", ARITH 2016). OpenSSL uses IFMA only for RSA with the CRT,
 * which needs the primes, and a node does not have them.
 *
 * R > 4N, so factors below 2N give a product below 2N and no conditional subtraction is needed. Windows have a
 * fixed width, and each lookup reads the whole table. No branch or address depends on the base, exponent or
 * modulus.
 */
#include "montgomery.h"

#if defined(__x86_64__) || defined(THSM_ADDON_LANES_H)

#include <string.h>

#include "lanes.h"

enum { DIGIT_BITS = 52, WIDTH = 8, MAX_VECTORS = 10, MAX_DIGITS = WIDTH * MAX_VECTORS, WIDEST_WINDOW = 5 };
static const uint64_t DIGIT = (UINT64_C(1) << DIGIT_BITS) - 1;

__extension__ typedef unsigned __int128 wide;

/* Least significant digit first, followed by at least one zero digit. */
struct number {
  _Alignas(64) uint64_t digit[MAX_DIGITS + WIDTH];
};

struct modulus {
  struct number n;
  /* The same without its lowest digit. */
  struct number rest;
  /* −1/N mod 2^52. */
  uint64_t inverse;
  size_t digits;
};

#define EACH_VECTOR(v) _Pragma("GCC unroll 10") for (size_t v = 0; v < vectors; v++)

/* Normalises lanes of up to 61 bits into digits. */
OF_LANES void carry_into(struct number *result, lanes *sum, size_t vectors)
{
  /* After one step every carry is at most 1. A lane either generates it, or propagates it if it is all ones. */
  wide makes = 0, passes = 0;
  lanes below = all(0);
  EACH_VECTOR(v) {
    const lanes carries = beyond_digit(sum[v]);
    sum[v] = add(both(sum[v], all(DIGIT)), up(carries, below));
    below = carries;
    makes |= (wide)greater(sum[v], all(DIGIT)) << (WIDTH * v);
    passes |= (wide)equal(sum[v], all(DIGIT)) << (WIDTH * v);
  }
  const wide gets = ((makes << 1) + passes) ^ passes;
  EACH_VECTOR(v) {
    const lanes whole = add_where(sum[v], (uint8_t)(gets >> (WIDTH * v)), all(1));
    store(result->digit + WIDTH * v, both(whole, all(DIGIT)));
  }
}

/*
 * a·b/R mod N, below 2N. `result` may alias a factor. For each digit of b, adding q·N clears the sum's lowest
 * digit, which is dropped. q is on the critical path, so that digit is tracked in a scalar register, where it
 * is available sooner. A lane grows by four digits' worth per step, to at most 2^61.
 */
OF_LANES void multiply_in(size_t vectors, struct number *result, const struct number *a, const struct number *b,
                          const struct modulus *m)
{
  lanes sum[MAX_VECTORS + 1];
  EACH_VECTOR(v) sum[v] = add_low(all(0), load(a->digit + WIDTH * v), all(b->digit[0]));
  sum[vectors] = all(0);
  uint64_t lowest = first(sum[0]);
  /* Keeping q in the top bits of its register truncates it to a digit, and aligns the product's high half. */
  const uint64_t inverse = m->inverse << (64 - DIGIT_BITS);

  for (size_t i = 0; i < m->digits; i++) {
    const uint64_t q_at_top = lowest * inverse, q = q_at_top >> (64 - DIGIT_BITS);
    const uint64_t carry = (lowest + DIGIT) >> DIGIT_BITS;
    const uint64_t of_q = (uint64_t)(((wide)q_at_top * m->n.digit[0]) >> 64) + ((q * m->n.digit[1]) & DIGIT);
    const lanes qs = all(q), now = all(b->digit[i]), next = all(b->digit[i + 1]);
    EACH_VECTOR(v) {
      const lanes factor = load(a->digit + WIDTH * v), kept = down(sum[v], sum[v + 1]);
      lanes gained = add_low(add_high(all(0), factor, now), factor, next);
      if (v == 0) lowest = first(add(kept, gained)) + carry + of_q;
      gained = add_high(add_low(gained, load(m->rest.digit + WIDTH * v), qs), load(m->n.digit + WIDTH * v), qs);
      sum[v] = add(kept, gained);
    }
  }
  sum[0] = with_first(sum[0], lowest);
  carry_into(result, sum, vectors);
}

/* Code for each of the usual lengths, with the whole sum in registers. */
WITH_LANES static void multiply(struct number *result, const struct number *a, const struct number *b, const struct modulus *m)
{
  if (m->digits <= 3 * WIDTH) multiply_in(3, result, a, b, m);
  else if (m->digits <= 5 * WIDTH) multiply_in(5, result, a, b, m);
  else if (m->digits <= 8 * WIDTH) multiply_in(8, result, a, b, m);
  else multiply_in(MAX_VECTORS, result, a, b, m);
}

/* All ones if the value is 0, else 0. The asm barrier keeps the compiler from introducing a branch. */
static uint64_t if_zero(uint64_t value)
{
  uint64_t mask = ((value | (0 - value)) >> 63) - 1;
  __asm__("" : "+r"(mask));
  return mask;
}

/* Selects with AND, because a processor may skip a masked load. */
WITH_LANES static void pick(struct number *result, const struct number *table, size_t entries, uint64_t index, size_t digits)
{
  uint64_t masks[1 << WIDEST_WINDOW];
  for (size_t i = 0; i < entries; i++) masks[i] = if_zero(i ^ index);
  for (size_t at = 0; at < digits; at += WIDTH) {
    lanes found = all(0);
    for (size_t i = 0; i < entries; i++) found = add(found, both(load(table[i].digit + at), all(masks[i])));
    store(result->digit + at, found);
  }
  explicit_bzero(masks, sizeof masks);
}

/* Reads `count` <= 52 bits of a big-endian number, from bit `from` upward. Bits beyond its end are 0. */
static uint64_t bits_of(const uint8_t *bytes, size_t length, size_t from, size_t count)
{
  uint64_t word = 0;
  for (size_t i = 0; i < 8 && from / 8 + i < length; i++) word |= (uint64_t)bytes[length - 1 - from / 8 - i] << (8 * i);
  return (word >> (from % 8)) & ((UINT64_C(1) << count) - 1);
}

static void read_number(struct number *number, const uint8_t *bytes, size_t length)
{
  for (size_t i = 0; DIGIT_BITS * i < 8 * length; i++) number->digit[i] = bits_of(bytes, length, DIGIT_BITS * i, DIGIT_BITS);
}

/* The number is N at most, and N is written as 0. */
static void write_number(uint8_t *bytes, size_t length, const struct number *number, const struct modulus *m)
{
  uint64_t difference = 0;
  for (size_t i = 0; i < m->digits; i++) difference |= number->digit[i] ^ m->n.digit[i];
  const uint64_t kept = ~if_zero(difference);
  for (size_t i = 0; i < length; i++) {
    const size_t at = 8 * i / DIGIT_BITS, shift = 8 * i % DIGIT_BITS;
    const uint64_t word = (number->digit[at] >> shift) | (number->digit[at + 1] << (DIGIT_BITS - shift));
    bytes[length - 1 - i] = (uint8_t)(word & kept);
  }
}

static void read_modulus(struct modulus *m, const uint8_t *bytes, size_t length)
{
  m->digits = montgomery_bits(length) / DIGIT_BITS;
  read_number(&m->n, bytes, length);
  memcpy(m->rest.digit, m->n.digit + 1, MAX_DIGITS * sizeof(uint64_t));
  /* An odd number is its own inverse modulo 8, and each Newton step doubles the number of correct bits. */
  uint64_t inverse = m->n.digit[0];
  for (int bits = 3; bits < DIGIT_BITS; bits *= 2) inverse *= 2 - m->n.digit[0] * inverse;
  m->inverse = (0 - inverse) & DIGIT;
}

bool montgomery_is_possible(void) { return has_lanes(); }

size_t montgomery_bits(size_t length)
{
  if (length == 0 || length > (MAX_DIGITS * DIGIT_BITS - 2) / 8) return 0;
  return (8 * length + 2 + DIGIT_BITS - 1) / DIGIT_BITS * DIGIT_BITS;
}

void montgomery_power(const struct power *task)
{
  static const struct number one = {{1}};
  const size_t bits = 8 * task->exponent_length;
  /* A large table does not pay off for a short public exponent. */
  const size_t window = bits > 64 ? WIDEST_WINDOW : 2, entries = (size_t)1 << window;
  struct {
    struct modulus m;
    struct number power, factor;
    /* base^i · R. */
    struct number table[1 << WIDEST_WINDOW];
  } w;
  const size_t used = sizeof w - sizeof w.table + entries * sizeof *w.table;

  memset(&w, 0, used);
  read_modulus(&w.m, task->modulus, task->length);
  read_number(&w.factor, task->r_squared, task->length);
  read_number(&w.power, task->number, task->length);
  multiply(&w.table[0], &w.factor, &one, &w.m);
  multiply(&w.table[1], &w.factor, &w.power, &w.m);
  for (size_t i = 2; i < entries; i++) multiply(&w.table[i], &w.table[i - 1], &w.table[1], &w.m);

  size_t at = (bits - 1) / window * window;
  pick(&w.power, w.table, entries, bits_of(task->exponent, task->exponent_length, at, window), w.m.digits);
  while (at > 0) {
    at -= window;
    pick(&w.factor, w.table, entries, bits_of(task->exponent, task->exponent_length, at, window), w.m.digits);
    for (size_t i = 0; i < window; i++) multiply(&w.power, &w.power, &w.power, &w.m);
    multiply(&w.power, &w.power, &w.factor, &w.m);
  }
  multiply(&w.power, &w.power, &one, &w.m);
  write_number(task->number, task->length, &w.power, &w.m);
  /* Overwrite the secret product that is still in the vector registers with a public one. */
  multiply(&w.power, &one, &one, &w.m);
  explicit_bzero(&w, used);
}

#else

bool montgomery_is_possible(void) { return false; }
size_t montgomery_bits(size_t length) { return (void)length, 0; }
void montgomery_power(const struct power *task) { (void)task; }

#endif
