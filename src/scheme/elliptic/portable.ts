/**
 * @module Scalar arithmetic with `bigint`, for dealers and custodians on a machine without the addon. It is not constant-time,
 * and leaves copies of secrets in memory. A node never uses it.
 */
import { withSecret } from "../../base/native/secrets.js";
import type { EllipticGroup, SecretArithmetic } from "./group.js";

type Scalars = Pick<EllipticGroup, "order" | "scalarLength" | "scalarOf" | "numberOf">;

/** `multiplyBase` gets only reduced scalars, and returns undefined or throws a RangeError for 0. */
export function portableSecrets(
  { order, scalarLength, scalarOf, numberOf }: Scalars,
  multiplyBase: (scalar: Uint8Array) => Uint8Array | undefined,
): SecretArithmetic {
  const isReduced = (scalar: Uint8Array): boolean =>
    scalar.length === scalarLength && numberOf(scalar) < order;
  return {
    scalarLength,
    isReduced,
    reduce: (bytes) => scalarOf(numberOf(bytes) % order),
    multiplyAdd: (a, b, c) => scalarOf((numberOf(a) * numberOf(b) + numberOf(c)) % order),
    multiplyBase: (secret) =>
      withSecret(secret, (scalar) => {
        const point = isReduced(scalar) ? multiplyBase(scalar) : undefined;
        if (point === undefined) throw new RangeError("invalid scalar");
        return point;
      }),
  };
}
