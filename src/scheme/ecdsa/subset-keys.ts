/**
 * @module Non-interactive pseudorandom secret sharing (Cramer, Damgård and Ishai, TCC 2005). For every set of
 * t parties, all other parties share a key. An adversary who controls t parties lacks one key, and so learns
 * nothing about the shared values. `base/addon/elliptic/prss.c` derives a party's shares from the keys.
 */
import { createHmac } from "node:crypto";
import type { EcdsaCurve } from "./curves.js";

export const subsetKeyLength = 32;

/** A secret key held by every party except the excluded ones. */
export interface SubsetKey {
  /** t parties, ascending. */
  readonly excluded: readonly number[];
  readonly key: Uint8Array;
}

export const inputNameLength = 15;

/** Cannot collide with a context, which is 32 bytes long. */
export function commitmentLabel({ algorithm }: EcdsaCurve): Uint8Array {
  return Buffer.from(`thsm/v1 ${algorithm} subset key`);
}

export function commitmentTo(curve: EcdsaCurve, key: Uint8Array): Uint8Array {
  return macOf(key, commitmentLabel(curve));
}

export function macOf(key: Uint8Array, text: Uint8Array): Uint8Array {
  return createHmac("sha256", key).update(text).digest();
}
