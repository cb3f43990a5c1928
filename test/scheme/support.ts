/** @module What the scheme's tests share: messages, signature shares of fixed keys, expected failures. */
import { expect } from "chai";
import { modInv } from "bigint-mod-arith";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { HsmError, type HsmErrorCode } from "../../src/base/errors.js";
import {
  encodeMessage,
  type GroupKey,
  parseSignatureShare,
  ShareSigner,
  type SignatureShare,
} from "../../src/scheme/index.js";
import { numberToBytes } from "../../src/scheme/math/bytes.js";
import type { TestKey } from "../support/keys.js";
import { isSlow } from "../support/slow.js";

/** For fast-check; SLOW=1 looks harder. */
export const numRuns: number = isSlow ? 500 : 20;

/** The encoded message of a text, under "pkcs1v15" and SHA-256. */
export function encoded(group: GroupKey, text: string): Uint8Array {
  const data = createHash("sha256").update(text).digest();
  return encodeMessage(group, { encoding: "pkcs1v15", hash: "sha256", data });
}

const signers = new WeakMap<TestKey, readonly ShareSigner[]>();

/** One signer per party, made once per key. */
export function signersOf(key: TestKey): readonly ShareSigner[] {
  let made = signers.get(key);
  if (made === undefined) {
    made = key.shares.map((share) => new ShareSigner(key.group, share));
    signers.set(key, made);
  }
  return made;
}

/** The right signature shares of all parties, in order. */
export function allShares(key: TestKey, encodedMessage: Uint8Array): SignatureShare[] {
  return signersOf(key).map((signer, i) =>
    parseSignatureShare(key.group, i + 1, signer.sign(encodedMessage)),
  );
}

/** The number below N = pq with these values modulo its factors. */
export function byFactors({ p, q }: TestKey, modP: bigint, modQ: bigint): bigint {
  const [a, b] = [((modP % p) + p) % p, ((modQ % q) + q) % q];
  return b + ((q * ((((a - b) % p) + p) * modInv(q, p))) % (p * q));
}

/**
 * Messages of which there are no right shares, by name: whoever dealt the key can ask for them. Each is an
 * ordinary number to who knows no factor.
 */
export function hollowMessages(key: TestKey): [name: string, encodedMessage: Uint8Array][] {
  const any = 0xabcdef_0123456789n;
  const values: [string, bigint, bigint][] = [
    ["1 and -1", 1n, -1n],
    ["-1 and 1", -1n, 1n],
    ["0 and something", 0n, any],
    ["something and 0", any, 0n],
    ["1 and something", 1n, any],
    ["something and -1", any, -1n],
  ];
  return values.map(([name, modP, modQ]) => [
    name,
    numberToBytes(byFactors(key, modP, modQ), key.group.modulusLength),
  ]);
}

/** Expects the call to throw an `HsmError` of this code. */
export function expectCode(call: () => unknown, code: HsmErrorCode): void {
  expect(call).to.throw(HsmError).with.property("code", code);
}

/** `bytes` with one byte changed. */
export function mutated(bytes: Uint8Array, position: number, mask: number): Uint8Array {
  const changed = Uint8Array.from(bytes);
  changed[position] = (changed[position] ?? 0) ^ mask;
  return changed;
}

export function fromHex(hex: string): Uint8Array {
  return Uint8Array.from(Buffer.from(hex, "hex"));
}

export function toHex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}

/** A file of test/vectors; its README says where each comes from. */
export function vectors(name: string): unknown {
  const file = new URL(`../../../test/vectors/${name}`, import.meta.url);
  return JSON.parse(readFileSync(file, "utf8"));
}
