/** @module The ECDSA schemes, and shares whose secrets a test can read and damage. */
import { p256, p384 } from "../../src/scheme/ecdsa/curves.js";
import type { EcdsaGroup } from "../../src/scheme/ecdsa/group.js";
import { prssOn } from "../../src/scheme/ecdsa/prss.js";
import { EcdsaShare } from "../../src/scheme/ecdsa/share.js";
import type { Scheme } from "../../src/scheme/scheme.js";

export const prss: Scheme = prssOn(p256);
export const prss384: Scheme = prssOn(p384);

/** The share's secrets are views of `bytes`, instead of handles. */
export function exposedShare(group: EcdsaGroup, bytes: Uint8Array): EcdsaShare {
  const end = 6 + group.curve.numberLength;
  const secrets = { scalar: bytes.subarray(6, end), subsetKeys: bytes.subarray(end) };
  return new EcdsaShare(group, bytes[5] ?? 0, secrets);
}
