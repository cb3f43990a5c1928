/**
 * @module Custodians: people who can jointly open a key's backup. They are not members and never connect to
 * NATS, so others relay their signed approvals.
 */
import { fromBase64url, fromHex, toBase64url } from "../base/util/encoding.js";
import { computeFingerprint } from "./fingerprint.js";
import { IdentityPublicKey } from "./identity-key.js";

/** The limit per key. */
export const maxCustodians = 16;

export interface Custodian {
  readonly name: string;
  /**
   * base64url of 64 bytes: the Ed25519 key that verifies approvals, then the X25519 key to which parts are
   * encrypted.
   */
  readonly key: string;
}

export interface CustodianSet {
  readonly custodians: readonly Custodian[];
  readonly opening: number;
}

/** Canonical base64url: the unused trailing bits are 0. */
export const custodianKey: RegExp = /^[A-Za-z0-9_-]{85}[AQgw]$/;
const keyLength = 32;

/** The custodian's X25519 key, in base64url. */
export function extractRecipientKey({ key }: Custodian): string {
  return toBase64url(fromBase64url(key, "key").subarray(keyLength));
}

/** The custodian's two keys, for detecting a key that two custodians have in common. */
function splitKeys({ key }: Pick<Custodian, "key">): string[] {
  const bytes = fromBase64url(key, "key");
  return [bytes.subarray(0, keyLength), bytes.subarray(keyLength)].map(toBase64url);
}

/** Why the custodian set is invalid, or undefined if it is valid. */
export function custodianSetFault({ custodians, opening }: CustodianSet): string | undefined {
  if (custodians.some(({ name, key }) => name === "" || key === "")) {
    return "each custodian needs a name and a key";
  }
  // A custodian with a duplicate key would count twice, or could open another custodian's part.
  const keys = custodians.flatMap(splitKeys);
  if (new Set(keys).size < keys.length) return "two custodians have the same key";
  return opening > custodians.length
    ? "the custodian threshold exceeds the number of custodians"
    : undefined;
}

/** SHA-256 of the custodian's public keys, grouped for people to compare. */
export function custodianFingerprint({ key }: Pick<Custodian, "key">): string {
  return computeFingerprint(fromBase64url(key, "key"));
}

/** Includes the fingerprint, because a name can be reused with another key, by anyone. */
export function custodianText(one: Custodian): string {
  // The first half (64 bits) is still impractical to match with another key.
  return `${one.name} (${custodianFingerprint(one).slice(0, 19)})`;
}

/** Describes a custodian set and its threshold. */
export function custodianSetText({ custodians, opening }: CustodianSet): string {
  return `any ${opening} of ${custodians.map(custodianText).join(", ")}`;
}

/**
 * The bytes that a custodian signs to approve a restore. They cover the request's hash, and so all its
 * content.
 */
export function custodianApprovalBytes(requestHash: string): Uint8Array {
  return Buffer.concat([Buffer.from("thsm custodian v1\0"), fromHex(requestHash, "request")]);
}

/** Verifies a custodian's signature. `signature`: base64url of 64 bytes. */
export function hasSigned(
  { key }: Pick<Custodian, "key">,
  bytes: Uint8Array,
  signature: string,
): boolean {
  const identity = new IdentityPublicKey(fromBase64url(key, "key").subarray(0, keyLength));
  return identity.verify(bytes, fromBase64url(signature, "signature"));
}
