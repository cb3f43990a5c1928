/**
 * @module Custodians: people who can open a key's backup together. They are no members, and never speak to NATS; what
 * one of them says is a signature that others carry.
 */
import { createHash } from "node:crypto";
import { fromBase64url, fromHex, toBase64url } from "../util/encoding.js";
import { IdentityPublicKey } from "./identity-key.js";

/** Most of them for a key. */
export const maxCustodians = 16;

export interface Custodian {
  readonly name: string;
  /** base64url of 64 bytes: the Ed25519 key that his word is signed with, then the X25519 key that his parts are sealed to. */
  readonly key: string;
}

/** Canonical: no bit is set that decodes to nothing. */
export const custodianKey: RegExp = /^[A-Za-z0-9_-]{85}[AQgw]$/;
const keyLength = 32;

/** Of the key that his parts are sealed to, base64url. */
export function sealingKeyOf({ key }: Custodian): string {
  return toBase64url(fromBase64url(key, "key").subarray(keyLength));
}

/** Each of his two keys, to see whether two people have one in common. */
export function keysOf({ key }: Pick<Custodian, "key">): string[] {
  const bytes = fromBase64url(key, "key");
  return [bytes.subarray(0, keyLength), bytes.subarray(keyLength)].map(toBase64url);
}

/** For two people to compare: SHA-256 of his public keys, in groups. */
export function custodianFingerprint({ key }: Pick<Custodian, "key">): string {
  return inGroups(createHash("sha256").update(fromBase64url(key, "key")).digest("hex"));
}

/** For a list. His name may have had another key before, and anybody can take it. */
export function custodianText(one: Custodian): string {
  return `${one.name} (${shortened(custodianFingerprint(one))})`;
}

/** Who can open something together. */
export function guardText(guard: {
  readonly custodians: readonly Custodian[];
  readonly opening: number;
}): string {
  return `any ${guard.opening} of ${guard.custodians.map(custodianText).join(", ")}`;
}

/** The first half of a fingerprint: so much nobody makes another one for. */
export function shortened(fingerprint: string): string {
  return fingerprint.slice(0, 19);
}

/** The first 32 of a hash' digits, so that two people can compare them. */
export function inGroups(hex: string): string {
  return (hex.slice(0, 32).match(/.{4}/g) ?? []).join(" ");
}

/** What a custodian signs when he gives his part of a key: the hash of the wish to restore it, and so all that it says. */
export function custodianWord(wish: string): Uint8Array {
  return Buffer.concat([Buffer.from("thsm custodian v1\0"), fromHex(wish, "wish")]);
}

/** Whether he has signed these bytes. `signature`: base64url of 64 bytes. */
export function hasSigned(
  { key }: Pick<Custodian, "key">,
  bytes: Uint8Array,
  signature: string,
): boolean {
  const identity = new IdentityPublicKey(fromBase64url(key, "key").subarray(0, keyLength));
  return identity.verify(bytes, fromBase64url(signature, "signature"));
}
