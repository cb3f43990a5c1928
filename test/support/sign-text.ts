/** @module A text, signed as each kind of key signs texts, and verified by OpenSSL. */
import { createHash, verify } from "node:crypto";
import { expect } from "chai";
import type { KeyInfo, SigningSession } from "../../src/client/index.js";
import { publicKeyObject } from "../../src/keys/public-key.js";

const digests = {
  rsa: { encoding: "pkcs1v15", hash: "sha256" },
  p256: { encoding: "ecdsa", hash: "sha256" },
  p384: { encoding: "ecdsa", hash: "sha256" },
  ed25519: { encoding: "eddsa" },
} as const;

/** What the nodes are given of it: its digest, or all. */
export function inputOf({ algorithm }: Pick<KeyInfo, "algorithm">, text: string): Uint8Array {
  const bytes = Buffer.from(text);
  return algorithm === "ed25519" ? bytes : createHash("sha256").update(bytes).digest();
}

/** @throws what signing throws; AssertionError for a wrong signature */
export async function signText(
  session: SigningSession,
  key: KeyInfo,
  text: string,
  timeoutMs = 60_000,
): Promise<void> {
  const { algorithm, keyId } = key;
  const input = { keyId, ...digests[algorithm], data: inputOf(key, text) };
  const signature = await session.sign(input, { timeoutMs });
  const how = { key: publicKeyObject(key), dsaEncoding: "ieee-p1363" } as const;
  const hash = algorithm === "ed25519" ? null : "sha256";
  const isRight = verify(hash, Buffer.from(text), how, signature);
  expect(isRight, `the signature of ${text} is right`).to.equal(true);
}
