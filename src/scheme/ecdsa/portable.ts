/**
 * @module The arithmetic of threshold ECDSA with `bigint`, for clients, auditors and custodians on a machine without the
 * addon. It verifies and deals, but computes no signature shares.
 */
import { withSecret } from "../../base/native/secrets.js";
import { portableSecrets } from "../elliptic/portable.js";
import { bytesToNumber, concatBytes, numberToBytes, splitBytes } from "../math/bytes.js";
import { inverses } from "../math/inverse.js";
import type { EcdsaArithmetic, SignedBatch } from "./arithmetic.js";
import type { EcdsaCurve } from "./curves.js";
import { multiplesOfBase, multipleX, parsePoint, pointBytes, sumsOf, termOf } from "./points.js";
import { macOf, subsetKeyLength } from "./subset-keys.js";

export function portableArithmetic(curve: EcdsaCurve): EcdsaArithmetic {
  const { order, numberLength: scalarLength } = curve;
  const scalarOf = (number: bigint): Uint8Array => numberToBytes(number, scalarLength);
  return {
    ...portableSecrets(
      { order, scalarLength, scalarOf, numberOf: bytesToNumber },
      (scalar) => multiplesOfBase(curve, [bytesToNumber(scalar)])[0],
    ),
    macs: (subsetKeys, _count, text) =>
      withSecret(subsetKeys, (keys) =>
        concatBytes(splitBytes(keys, subsetKeyLength).map((key) => macOf(key, text))),
      ),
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
    const r = halves[2 * i] ?? 0n;
    const inverse = inverted[2 * i + 1];
    if (r === 0n || point === undefined || inverse === undefined) return false;
    return multipleX(curve, (r * inverse) % order, point) % order === r;
  });
}
