/** @module Chooses the arithmetic of Ed25519: the addon for secrets, libsodium for public points, and `bigint` where one is missing. */
import { sodiumFunction } from "../../native/libsodium.js";
import { secretBytes } from "../../native/secrets.js";
import type { SecretArithmetic } from "../elliptic/group.js";
import { portableSecrets, type Scalars } from "../elliptic/portable.js";
import { bytesToNumber } from "../math/bytes.js";
import { scalarOf } from "./attempt.js";
import { basePoint, elementLength, groupOrder, publicPoints, type Points } from "./edwards.js";
import { nativeEdwards } from "./native.js";

export const edwardsScalars: Scalars = {
  order: groupOrder,
  scalarLength: elementLength,
  scalarOf,
  numberOf: (scalar) => bytesToNumber(scalar.toReversed()),
};

let chosen: Points | undefined;

/** The fastest operations on public points that this machine has. */
export function availablePoints(): Points {
  chosen ??= bindSodium() ?? publicPoints;
  return chosen;
}

/** The addon's arithmetic if it works, as it does on every node. */
export function edwardsSecrets(): SecretArithmetic {
  return nativeEdwards() ?? portableEdwards(availablePoints());
}

export function portableEdwards(points: Points): SecretArithmetic {
  return portableSecrets(edwardsScalars, (scalar) => points.multiply(scalar, basePoint));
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
