/* The formulas are those of Hisil, Wong, Carter and Dawson (ASIACRYPT 2008) for a = −1. They hold for all points. */
#include "edwards.h"

#include <pthread.h>
#include <string.h>

static const field zero = {{0}}, one = {{1}};
static const field d = {{0x34dca135978a3, 0x1a8283b156ebd, 0x5e7a26001c029, 0x739c663a03cbb, 0x52036cee2b6ff}};
static const field root_of_minus_one = {{0x61b274a0ea0b0, 0xd5a5fc8f189d, 0x7ef5e9cbd0c60, 0x78595a6804c9e, 0x2b8324804fc1d}};
static const point neutral = {.y = {{1}}, .z = {{1}}};

/* Row i has 1 to 8 times 16^i·B. */
static addend base_multiples[64][8];

static addend addend_of(const point *a)
{
  return (addend){plus(a->y, a->x), minus(a->y, a->x), plus(a->z, a->z), times(a->t, plus(d, d))};
}

static addend negated(const addend *a) { return (addend){a->difference, a->sum, a->z2, minus(zero, a->t2d)}; }

static void add(point *p, const addend *q)
{
  const field a = times(minus(p->y, p->x), q->difference), b = times(plus(p->y, p->x), q->sum);
  const field c = times(p->t, q->t2d), z = times(p->z, q->z2);
  const field e = minus(b, a), f = minus(z, c), g = plus(z, c), h = plus(b, a);
  *p = (point){times(e, f), times(g, h), times(f, g), times(e, h)};
}

static void multiply_by_16(point *p)
{
  for (int i = 0; i < 4; i++) {
    const field a = square(p->x), b = square(p->y), c = square(p->z);
    const field h = plus(a, b), e = minus(h, square(plus(p->x, p->y))), g = minus(a, b), f = plus(plus(c, c), g);
    p->x = times(e, f);
    p->y = times(g, h);
    p->z = times(f, g);
    /* Only additions need t. */
    if (i == 3) p->t = times(e, h);
  }
}

point edwards_add(point a, point b)
{
  const addend prepared = addend_of(&b);
  add(&a, &prepared);
  return a;
}

void edwards_encode(uint8_t bytes[32], point a)
{
  const field factor = inverse(a.z);
  uint8_t x[32];
  field_encode(x, times(a.x, factor));
  field_encode(bytes, times(a.y, factor));
  bytes[31] |= (uint8_t)(x[0] << 7);
}

static bool are_equal(field f, field g)
{
  uint8_t difference[32];
  field_encode(difference, minus(f, g));
  return memcmp(difference, (uint8_t[32]){0}, 32) == 0;
}

/* Finds a root with v·root² = u, if there is one. */
static bool root_of_ratio(field *root, field u, field v)
{
  *root = times(u, root_power(times(u, v)));
  if (are_equal(shifted(*root, 1, v), u)) return true;
  *root = times(*root, root_of_minus_one);
  return are_equal(shifted(*root, 1, v), u);
}

/*
 * Whether a point of the curve has order L. Two field exponentiations replace the multiplication by L, which costs five times
 * as much. See "The subgroup check" in docs/security/cryptography.md for the derivation and the letters.
 */
static bool has_prime_order(field x, field y)
{
  static const field a = {{486662}}, e = {{486664}};
  static const field s = {{0x604aaff457e06, 0x2296fa350598d, 0x7f13dfb16874f, 0x35de93d846e01, 0xf26edf460a00}};
  static const field m = {{0x248ef9c884413, 0xe509526c7d34, 0x7d29bbd8d6847, 0x157e10fd3bd6b, 0x6be4f497f9a9c}};
  field w;
  if (!root_of_ratio(&w, plus(one, y), minus(one, y))) return false;
  const field w2 = plus(w, w);
  /* These are x times X, X − e and Y − m(X − e). */
  const field preimage = plus(times(x, plus(a, times(w2, w))), times(s, w2));
  const field vertical = minus(preimage, times(e, x)), tangent = minus(times(w2, preimage), times(m, vertical));
  /* The cube of the denominator has the same quartic character as its inverse. */
  const field denominator = times(x, vertical), f = shifted(times(tangent, denominator), 1, denominator);
  return are_equal(shifted(root_power(f), 1, f), one);
}

bool edwards_decode(point *a, const uint8_t bytes[32])
{
  const field y = field_decode(bytes), yy = square(y);
  uint8_t encoded[32];
  field_encode(encoded, y);
  encoded[31] |= bytes[31] & 0x80;
  field x;
  if (memcmp(encoded, bytes, 32) != 0 || !root_of_ratio(&x, minus(yy, one), plus(times(d, yy), one))) return false;
  field_encode(encoded, x);
  if ((encoded[0] & 1) != bytes[31] >> 7) x = minus(zero, x);
  *a = (point){x, y, one, times(x, y)};
  return has_prime_order(x, y);
}

static void list_multiples(addend multiples[8], point a)
{
  multiples[0] = addend_of(&a);
  for (int i = 1; i < 8; i++) {
    add(&a, &multiples[0]);
    multiples[i] = addend_of(&a);
  }
}

/* The factor is below 2^253, so the last digit leaves no carry. */
static void list_digits(int8_t digits[64], const uint8_t factor[32])
{
  int carry = 0;
  for (int i = 0; i < 64; i++) {
    const int digit = ((factor[i / 2] >> (4 * (i % 2))) & 15) + carry;
    carry = (digit + 8) >> 4;
    digits[i] = (int8_t)(digit - 16 * carry);
  }
}

void edwards_term(struct term *term, const uint8_t factor[32], point a)
{
  list_multiples(term->multiples, a);
  list_digits(term->digits, factor);
}

/* Straus' method: all terms share the doublings. */
point edwards_sum(const struct term *terms, size_t count)
{
  point total = neutral;
  for (int i = 63; i >= 0; i--) {
    multiply_by_16(&total);
    for (size_t j = 0; j < count; j++) {
      const int digit = terms[j].digits[i];
      if (digit == 0) continue;
      const addend multiple = digit > 0 ? terms[j].multiples[digit - 1] : negated(&terms[j].multiples[-digit - 1]);
      add(&total, &multiple);
    }
  }
  return total;
}

static void list_base_multiples(void)
{
  uint8_t encoded[32];
  memset(encoded, 0x66, 32);
  encoded[0] = 0x58;
  point base = neutral;
  edwards_decode(&base, encoded);
  for (int i = 0; i < 64; i++) {
    list_multiples(base_multiples[i], base);
    multiply_by_16(&base);
  }
}

INLINE void replace_if(uint64_t bit, addend *restrict a, const addend *restrict b)
{
  const uint64_t mask = mask_of(bit);
  for (int i = 0; i < 5; i++) {
    a->sum.limb[i] ^= (a->sum.limb[i] ^ b->sum.limb[i]) & mask;
    a->difference.limb[i] ^= (a->difference.limb[i] ^ b->difference.limb[i]) & mask;
    a->z2.limb[i] ^= (a->z2.limb[i] ^ b->z2.limb[i]) & mask;
    a->t2d.limb[i] ^= (a->t2d.limb[i] ^ b->t2d.limb[i]) & mask;
  }
}

/* Reads every entry of the table, and adds once per digit, even if the digit is 0. */
point edwards_multiply_base(const uint8_t factor[32])
{
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, list_base_multiples);
  int8_t digits[64];
  list_digits(digits, factor);
  point total = neutral;
  for (int i = 0; i < 64; i++) {
    const uint64_t digit = (uint64_t)digits[i], sign = digit >> 63, size = (digit ^ mask_of(sign)) + sign;
    addend multiple = {one, one, {{2}}, zero};
    for (uint64_t j = 1; j <= 8; j++) replace_if(((size ^ j) - 1) >> 63, &multiple, &base_multiples[i][j - 1]);
    const addend opposite = negated(&multiple);
    replace_if(sign, &multiple, &opposite);
    add(&total, &multiple);
  }
  return total;
}
