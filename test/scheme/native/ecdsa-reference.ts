/** @module An ECDSA signer's arithmetic with `bigint`: the reference for `base/addon/elliptic/prss.c`. It is not constant-time. */
import { createCipheriv } from "node:crypto";
import { withSecret } from "../../../src/base/native/secrets.js";
import type {
  AnswerInputs,
  Derivation,
  SigningArithmetic,
} from "../../../src/scheme/ecdsa/arithmetic.js";
import type { EcdsaCurve } from "../../../src/scheme/ecdsa/curves.js";
import { multiplesOfBase, parsePoint } from "../../../src/scheme/ecdsa/points.js";
import { portableArithmetic } from "../../../src/scheme/ecdsa/portable.js";
import {
  inputNameLength,
  macOf,
  type SubsetKey,
  subsetKeyLength,
} from "../../../src/scheme/ecdsa/subset-keys.js";
import {
  bytesToNumber,
  concatBytes,
  modulo,
  numberToBytes,
  splitBytes,
} from "../../../src/scheme/math/bytes.js";

/** One party's secret shares of four polynomials modulo q, derived from the subset keys and a context. */
export interface RandomShares {
  /** Of two random polynomials of degree t. */
  readonly nonce: bigint;
  readonly factor: bigint;
  /** Of two random polynomials of degree 2t that are 0 at 0. */
  readonly masks: readonly [bigint, bigint];
}

/** Each scalar is drawn this much longer, so that its bias after reduction modulo q is at most 2^-64. */
const extraLength = 8;
const polynomials = 4;
/** Of AES. */
const blockLength = 16;

export function referenceArithmetic(curve: EcdsaCurve): SigningArithmetic {
  return {
    ...portableArithmetic(curve),
    commit(derivation) {
      const nonces = derive(curve, derivation).map(({ nonce }) => nonce);
      return concatBytes(multiplesOfBase(curve, nonces));
    },
    answer: (derivation, inputs) => answer(curve, derive(curve, derivation), inputs),
  };
}

export function derive(curve: EcdsaCurve, derivation: Derivation): RandomShares[] {
  const { party, subsetKeys, excluded, context, names } = derivation;
  return withSecret(subsetKeys, (bytes) => {
    const keys = splitBytes(bytes, subsetKeyLength).map((key, i) => ({
      key,
      excluded: excluded[i] ?? [],
    }));
    return randomShares(curve, keys, party, context, splitBytes(names, inputNameLength));
  });
}

function answer(
  curve: EcdsaCurve,
  random: readonly RandomShares[],
  { scalar, scale, messages, points }: AnswerInputs,
): Uint8Array | undefined {
  const { order, numberLength, pointLength } = curve;
  const secret = withSecret(scalar, bytesToNumber);
  const numbers = splitBytes(messages, numberLength).map(bytesToNumber);
  const nonces = splitBytes(points, pointLength).map((bytes) => parsePoint(curve, bytes));
  if (nonces.includes(undefined)) return undefined;
  const answers = random.flatMap(({ nonce, factor, masks }, i) => {
    const r = (nonces[i]?.x ?? 0n) % order;
    const w = factor * ((BigInt(scale) * nonce) % order) + masks[0];
    // Multiply the key share by the secret factor first, so that it never meets an attacker-chosen operand
    // directly.
    const v = factor * (numbers[i] ?? 0n) + r * ((factor * secret) % order) + masks[1];
    return [r, w, v].map((one) => numberToBytes(one % order, numberLength));
  });
  return concatBytes(answers);
}

/**
 * A party's shares for signing each input, deterministic in the keys, the request's `context` (32 bytes) and
 * the inputs' `names` (15 bytes each). Each polynomial is the sum over all keys of the key's PRF output times
 * Π (j − X), where j runs over the parties that the key excludes. These weights are small, so the sums are
 * accumulated bytewise and converted to `bigint` once.
 */
export function randomShares(
  curve: EcdsaCurve,
  keys: readonly SubsetKey[],
  party: number,
  context: Uint8Array,
  names: readonly Uint8Array[],
): RandomShares[] {
  const drawnLength = curve.numberLength + extraLength;
  const degree = keys[0]?.excluded.length ?? 0;
  // One value for each polynomial of degree t, and t coefficients (X to X^t) for each mask.
  const powers = Array.from({ length: degree }, (_, i) => party ** (i + 1));
  const drawn = [
    { polynomial: 0, power: 1 },
    { polynomial: 1, power: 1 },
    ...powers.map((power) => ({ polynomial: 2, power })),
    ...powers.map((power) => ({ polynomial: 3, power })),
  ];
  const blocks = blocksOf(names, (drawn.length * drawnLength) / blockLength);
  const sums = new Float64Array(names.length * polynomials * drawnLength);
  for (const { excluded, key } of keys) {
    const stream = streamOf(key, context, blocks);
    const weight = excluded.reduce((product, j) => product * (j - party), 1);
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
      numberIn(curve, sums, (input * polynomials + polynomial) * drawnLength);
    return { nonce: number(0), factor: number(1), masks: [number(2), number(3)] };
  });
  sums.fill(0);
  return shares;
}

/** The PRF's input blocks, all distinct: name ‖ counter. */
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
  const seed = macOf(key, context);
  const cipher = createCipheriv("aes-256-ecb", seed, null).setAutoPadding(false);
  seed.fill(0);
  return cipher.update(blocks);
}

/** Reduces big-endian base-256 digits modulo q. The digits are unnormalised sums of any size and sign. */
function numberIn(curve: EcdsaCurve, sums: Float64Array, at: number): bigint {
  const drawnLength = curve.numberLength + extraLength;
  const bytes = new Uint8Array(drawnLength);
  let carry = 0;
  for (let i = drawnLength - 1; i >= 0; i--) {
    const value = (sums[at + i] ?? 0) + carry;
    carry = Math.floor(value / 256);
    bytes[i] = value - 256 * carry;
  }
  const number = modulo(
    (BigInt(carry) << BigInt(8 * drawnLength)) + bytesToNumber(bytes),
    curve.order,
  );
  bytes.fill(0);
  return number;
}
