/** @module Calls of the addon for one curve, and its constant-time arithmetic on single scalars. */
import { HsmError } from "../../base/errors.js";
import { Status, type EllipticAddon } from "../../base/native/elliptic.js";
import { secretBytes, type Secret } from "../../base/native/secrets.js";
import type { SecretArithmetic } from "./group.js";

/** The output of an operation whose status is its only result. */
export const noOutput: Uint8Array = new Uint8Array();

/**
 * Returns the operation's output.
 * @throws as `requireDone`
 */
type Compute = (operation: string, length: number, ...inputs: readonly Secret[]) => Uint8Array;

export function computeWith(addon: EllipticAddon, curve: string): Compute {
  return (operation, length, ...inputs) => {
    const out = secretBytes(length);
    requireDone(addon.run(operation, curve, out, ...inputs));
    return out;
  };
}

/** @throws RangeError for a rejected value; HsmError `ERR_KEY_NOT_ACTIVE`, `ERR_INTERNAL` */
export function requireDone(status: number): void {
  if (status === Status.done) return;
  if (status === Status.rejected) throw new RangeError("invalid point or scalar");
  if (status === Status.erased) throw new HsmError("ERR_KEY_NOT_ACTIVE", "key share is erased");
  throw new HsmError("ERR_INTERNAL", `the native arithmetic failed with status ${status}`);
}

/** Returns the addon's arithmetic for a signer. Only nodes sign, and they check the addon at their start. */
export function requireAddon<T>(arithmetic: T | undefined): T {
  if (arithmetic !== undefined) return arithmetic;
  throw new HsmError("ERR_INTERNAL", "signing with an elliptic key share needs the native addon");
}

export function nativeSecrets(
  addon: EllipticAddon,
  curve: string,
  scalarLength: number,
  pointLength: number,
): SecretArithmetic {
  const compute = computeWith(addon, curve);
  return {
    scalarLength,
    isReduced: (scalar) => addon.run("isReduced", curve, noOutput, scalar) === Status.done,
    reduce: (bytes) => compute("reduce", scalarLength, bytes),
    multiplyAdd: (a, b, c) => compute("multiplyAdd", scalarLength, a, b, c),
    multiplyBase: (scalar) => compute("multiplyBase", pointLength, scalar),
  };
}

/** As the addon reads integers. */
export function integerBytes(integers: readonly number[]): Uint8Array {
  if (integers.some((one) => one !== (one | 0))) throw new RangeError("expected 32-bit integers");
  const bytes = Buffer.allocUnsafe(4 * integers.length);
  new Int32Array(bytes.buffer, bytes.byteOffset, integers.length).set(integers);
  return bytes;
}
