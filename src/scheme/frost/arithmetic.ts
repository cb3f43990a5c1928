/** @module Chooses the arithmetic of Ed25519: the addon for secrets, libsodium for public points, and `bigint` where one is missing. */
import { HsmError } from "../../base/errors.js";
import { sodiumFunction } from "../../base/native/libsodium.js";
import { secretBytes } from "../../base/native/secrets.js";
import type { EllipticGroup, SecretArithmetic } from "../elliptic/group.js";
import { portableSecrets } from "../elliptic/portable.js";
import { bytesToNumber, modulo } from "../math/bytes.js";
import { scalarOf } from "./attempt.js";
import { basePoint, elementLength, groupOrder, publicPoints, type Points } from "./edwards.js";
import { nativeEdwards } from "./native.js";

/** y = 1 */
const neutral = scalarOf(1n);

export const edwardsGroup: EllipticGroup = {
  name: "ed25519",
  order: groupOrder,
  scalarLength: elementLength,
  base: basePoint,
  isPoint: (bytes) => availablePoints().isGenerator(bytes),
  sum(terms) {
    const points = availablePoints();
    let total = neutral;
    for (const [factor, point] of terms) {
      const reduced = modulo(factor, groupOrder);
      if (point === undefined || reduced === 0n) continue;
      const multiple = reduced === 1n ? point : points.multiply(scalarOf(reduced), point);
      if (multiple === undefined) throw new HsmError("ERR_INVALID_MESSAGE", "invalid point");
      total = points.add(total, multiple);
    }
    return Buffer.compare(total, neutral) === 0 ? undefined : total;
  },
  scalarOf,
  numberOf: (scalar) => bytesToNumber(scalar.toReversed()),
  secrets: () => nativeEdwards() ?? portableEdwards(availablePoints()),
};

let chosen: Points | undefined;

/** The fastest operations on public points that this machine has. */
export function availablePoints(): Points {
  chosen ??= bindSodium() ?? publicPoints;
  return chosen;
}

export function portableEdwards(points: Points): SecretArithmetic {
  return portableSecrets(edwardsGroup, (scalar) => points.multiply(scalar, basePoint));
}

/** Undefined if libsodium does not load. */
function bindSodium(): Points | undefined {
  const multiply = sodiumFunction("crypto_scalarmult_ed25519_noclamp");
  const add = sodiumFunction("crypto_core_ed25519_add");
  const isValid = sodiumFunction("crypto_core_ed25519_is_valid_point");
  if (!multiply || !add || !isValid) return undefined;
  return {
    multiply(scalar, point) {
      const product = secretBytes(elementLength);
      const succeeded = areElements(scalar, point) && multiply(product, scalar, point) === 0;
      return succeeded ? product : undefined;
    },
    add(one, other) {
      const sum = secretBytes(elementLength);
      if (areElements(one, other) && add(sum, one, other) === 0) return sum;
      throw new RangeError("invalid point");
    },
    isGenerator: (point) => areElements(point) && Boolean(isValid(point)),
  };
}

/** libsodium always reads 32 bytes, regardless of the buffer's length. */
function areElements(...all: readonly Uint8Array[]): boolean {
  return all.every(({ length }) => length === elementLength);
}
