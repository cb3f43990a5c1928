/**
 * @module The arithmetic of threshold ECDSA with `bigint`: the reference for the addon, and the fallback where it does not
 * load. It is not constant-time, and leaves copies of secrets in memory.
 */
import { withSecret } from "../../native/secrets.js";
import { bytesToNumber, concatBytes, numberToBytes, splitBytes } from "../math/bytes.js";
import { inverses } from "../math/inverse.js";
import type { AnswerInputs, Derivation, EcdsaArithmetic, SignedBatch } from "./arithmetic.js";
import type { EcdsaCurve } from "./curves.js";
import { multiplesOfBase, multipleX, parsePoint, pointBytes, sumsOf, termOf } from "./points.js";
import {
  macOf,
  inputNameLength,
  type RandomShares,
  randomShares,
  subsetKeyLength,
} from "./subset-keys.js";

export function referenceArithmetic(curve: EcdsaCurve): EcdsaArithmetic {
  const { order, numberLength } = curve;
  const encode = (number: bigint): Uint8Array => numberToBytes(number % order, numberLength);
  const multiples = (factors: readonly bigint[]): Uint8Array =>
    concatBytes(multiplesOfBase(curve, factors));
  return {
    isNative: false,
    scalarLength: numberLength,
    isReduced: (scalar) => scalar.length === numberLength && bytesToNumber(scalar) < order,
    reduce: (bytes) => encode(bytesToNumber(bytes)),
    multiplyAdd: (a, b, c) => encode(bytesToNumber(a) * bytesToNumber(b) + bytesToNumber(c)),
    multiplyBase: (scalar) => multiples([withSecret(scalar, bytesToNumber)]),
    macs: (subsetKeys, _count, text) =>
      withSecret(subsetKeys, (keys) =>
        concatBytes(splitBytes(keys, subsetKeyLength).map((key) => macOf(key, text))),
      ),
    commit: (derivation) => multiples(derive(curve, derivation).map(({ nonce }) => nonce)),
    answer: (derivation, inputs) => answer(curve, derive(curve, derivation), inputs),
    commonSums: (points, rows) => commonSums(curve, points, rows),
    sum(terms) {
      const weighted = terms.map(([factor, bytes]) => {
        const point = parsePoint(curve, bytes);
        if (point === undefined) throw new RangeError("invalid point");
        return termOf(curve, factor, point);
      });
      const [total] = sumsOf(curve, [weighted]);
      return total && pointBytes(curve, total);
    },
    verify: (batch) => verify(curve, batch),
    verifyInBackground: (batch) => Promise.resolve(verify(curve, batch)),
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

function commonSums(
  curve: EcdsaCurve,
  points: readonly Uint8Array[],
  rows: readonly (readonly number[])[],
): (Uint8Array | undefined)[] {
  const byParty = points.map((all) =>
    splitBytes(all, curve.pointLength).map((bytes) => parsePoint(curve, bytes)),
  );
  const byInput = (byParty[0] ?? []).map((_, input) => byParty.flatMap((all) => all[input] ?? []));
  const sums = sumsOf(
    curve,
    byInput.flatMap((some) =>
      rows.map((row) => some.map((point, i) => ({ factor: row[i] ?? 0, point }))),
    ),
  );
  return byInput.map((some, input) => {
    const [first, ...others] = sums.slice(input * rows.length, (input + 1) * rows.length);
    if (first === undefined || some.length < points.length) return undefined;
    const agree = others.every((other) => other?.x === first.x && other.y === first.y);
    return agree ? pointBytes(curve, first) : undefined;
  });
}

/**
 * FIPS 186-5, section 6.4.2: r must be the x coordinate of (h·G + r·X)/s. That point is (r/s)·(X + (h/r)·G), so an x-only
 * multiplication suffices.
 */
function verify(curve: EcdsaCurve, { publicKey, messages, signatures }: SignedBatch): boolean[] {
  const { order, numberLength } = curve;
  const key = parsePoint(curve, publicKey);
  if (key === undefined) throw new RangeError("invalid public key");
  // 0 is never valid, and stands for a value that is out of range.
  const halves = splitBytes(signatures, numberLength)
    .map(bytesToNumber)
    .map((half) => (half < order ? half : 0n));
  const inverted = inverses(halves, order);
  const shifts = splitBytes(messages, numberLength).map(
    (message, i) => (bytesToNumber(message) * (inverted[2 * i] ?? 0n)) % order,
  );
  const multiples = multiplesOfBase(
    curve,
    shifts.map((shift) => (shift === 0n ? 1n : shift)),
  );
  const terms = multiples.map((bytes, i) => [
    { factor: 1, point: key },
    { factor: shifts[i] === 0n ? 0 : 1, point: parsePoint(curve, bytes) ?? key },
  ]);
  return sumsOf(curve, terms).map((point, i) => {
    const [r = 0n, inverse] = [halves[2 * i], inverted[2 * i + 1]];
    if (r === 0n || point === undefined || inverse === undefined) return false;
    return multipleX(curve, (r * inverse) % order, point) % order === r;
  });
}
