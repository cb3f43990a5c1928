/** @module Fingerprints: hashes in a form that two people can compare by telephone. */
import { hash } from "node:crypto";

/** The first 128 bits of the data's SHA-256, in groups. */
export function computeFingerprint(data: string | Uint8Array): string {
  return groupDigits(hash("sha256", data));
}

/** The first `digits` hex digits, in groups of four. */
export function groupDigits(hex: string, digits: number = 32): string {
  return (hex.slice(0, digits).match(/.{4}/g) ?? []).join(" ");
}
