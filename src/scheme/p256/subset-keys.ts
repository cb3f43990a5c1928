/**
 * @module Random numbers that parties share without a word between them (pseudorandom secret sharing: Cramer, Damgård and
 * Ishai, TCC 2005). For every choice of t parties there is a key that all others have. Whoever has stolen t parties
 * lacks one key, and so knows nothing of the numbers.
 */
import { createCipheriv, createHmac } from "node:crypto";
import { bytesToNumber, modulo } from "../math/bytes.js";
import { curveOrder } from "./points.js";

export const subsetKeyLength = 32;

/** Secret: of all parties but these. */
export interface SubsetKey {
  /** t parties, ascending. */
  readonly strangers: readonly number[];
  readonly key: Uint8Array;
}

/** One party's shares of four polynomials modulo q, which follow from the keys and a context. Secret. */
export interface RandomShares {
  /** Of two random polynomials of degree t. */
  readonly nonce: bigint;
  readonly factor: bigint;
  /** Of two random polynomials of degree 2t that are 0 at 0. */
  readonly masks: readonly [bigint, bigint];
}

/** Bytes that are drawn for a number modulo q: reducing them prefers no number by more than 2^-64. */
const drawnLength = 40;
const polynomials = 4;
/** Of AES. */
const blockLength = 16;
export const inputNameLength = 15;
/** Contexts are 32 bytes: this is none. */
const commitmentLabel = "thsm/v1 p256 subset key";

/** Tells whether parties have the same key, and nothing else of it. */
export function commitmentTo(key: Uint8Array): Uint8Array {
  return createHmac("sha256", key).update(commitmentLabel).digest();
}

/**
 * A party's shares for a signature of each input. `context` is the request's, 32 bytes; `names` are the inputs' in it, 15
 * bytes each: the same keys, context and name give the same numbers. A polynomial is the sum of what each key gives,
 * times a product that is 0 at the key's strangers: Π (j − X). These weights are small, so bytes are summed up as they
 * are, and each number becomes a `bigint` once.
 */
export function randomShares(
  keys: readonly SubsetKey[],
  party: number,
  context: Uint8Array,
  names: readonly Uint8Array[],
): RandomShares[] {
  const degree = keys[0]?.strangers.length ?? 0;
  // Two numbers of the polynomials of degree t; t coefficients, of X to X^t, for each of the others.
  const powers = Array.from({ length: degree }, (_, i) => party ** (i + 1));
  const drawn = [
    { polynomial: 0, power: 1 },
    { polynomial: 1, power: 1 },
    ...powers.map((power) => ({ polynomial: 2, power })),
    ...powers.map((power) => ({ polynomial: 3, power })),
  ];
  const blocks = blocksOf(names, (drawn.length * drawnLength) / blockLength);
  const sums = new Float64Array(names.length * polynomials * drawnLength);
  for (const { strangers, key } of keys) {
    const stream = streamOf(key, context, blocks);
    const weight = strangers.reduce((product, stranger) => product * (stranger - party), 1);
    let next = 0;
    for (let input = 0; input < names.length; input++) {
      for (const { polynomial, power } of drawn) {
        const at = (input * polynomials + polynomial) * drawnLength;
        const times = weight * power;
        for (let i = 0; i < drawnLength; i++) {
          sums[at + i] = (sums[at + i] ?? 0) + times * (stream[next] ?? 0);
          next++;
        }
      }
    }
    stream.fill(0);
  }
  const shares = names.map((_, input): RandomShares => {
    const number = (polynomial: number): bigint =>
      numberIn(sums, (input * polynomials + polynomial) * drawnLength);
    return { nonce: number(0), factor: number(1), masks: [number(2), number(3)] };
  });
  sums.fill(0);
  return shares;
}

/** What is encrypted to draw numbers: each block once, a name and a count. */
function blocksOf(names: readonly Uint8Array[], perName: number): Uint8Array {
  const blocks = new Uint8Array(names.length * perName * blockLength);
  for (const [input, name] of names.entries()) {
    for (let count = 0; count < perName; count++) {
      const start = (input * perName + count) * blockLength;
      blocks.set(name, start);
      blocks[start + blockLength - 1] = count;
    }
  }
  return blocks;
}

function streamOf(key: Uint8Array, context: Uint8Array, blocks: Uint8Array): Uint8Array {
  const seed = createHmac("sha256", key).update(context).digest();
  const cipher = createCipheriv("aes-256-ecb", seed, null).setAutoPadding(false);
  seed.fill(0);
  return cipher.update(blocks);
}

/** The number whose bytes, big-endian, are sums: integers of any size and sign. */
function numberIn(sums: Float64Array, at: number): bigint {
  const bytes = new Uint8Array(drawnLength);
  let carry = 0;
  for (let i = drawnLength - 1; i >= 0; i--) {
    const value = (sums[at + i] ?? 0) + carry;
    carry = Math.floor(value / 256);
    bytes[i] = value - 256 * carry;
  }
  const number = modulo(
    (BigInt(carry) << BigInt(8 * drawnLength)) + bytesToNumber(bytes),
    curveOrder,
  );
  bytes.fill(0);
  return number;
}
