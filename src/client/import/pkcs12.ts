/**
 * @module Finds the private key in a PKCS #12 file (RFC 7292), and checks the file's MAC. Certificates are not decrypted,
 * so their cipher does not matter: older programs use RC2 for them. Runs only in the dealer process.
 */
import { createHmac, hash as digestOf } from "node:crypto";
import { childAt, hexOf, octetsOf, parseElement, tags, type Element } from "./der.js";
import {
  damaged,
  needsConversion,
  pkcs12Command,
  refusal,
  wrongPassphrase,
} from "./key-refusals.js";

const dataOid = "2a864886f70d010701";
/** keyBag and pkcs8ShroudedKeyBag. */
const keyBagOids = ["2a864886f70d010c0a0101", "2a864886f70d010c0a0102"];
/** Name and block size by OID. */
const macHashes: ReadonlyMap<string, readonly [string, number]> = new Map([
  ["2b0e03021a", ["sha1", 64]],
  ["608648016503040204", ["sha224", 64]],
  ["608648016503040201", ["sha256", 64]],
  ["608648016503040202", ["sha384", 128]],
  ["608648016503040203", ["sha512", 128]],
]);
/** GnuTLS and NSS use 600,000. */
const maxIterations = 10_000_000;

export function isPkcs12(file: Element): boolean {
  return (
    hexOf(childAt(file, 0), tags.integer) === "03" &&
    hexOf(childAt(file, 1, 0), tags.oid) === dataOid
  );
}

/**
 * A copy of the key in PKCS #8, usually encrypted with the same passphrase. The caller erases it.
 * @throws HsmError `ERR_WRONG_PIN` if the MAC does not match, `ERR_INVALID_ARGUMENT` unless there is exactly one key
 */
export function pkcs8In(file: Element, passphrase: Uint8Array): Buffer {
  const safe = octetsOf(childAt(file, 1, 1, 0));
  const parts = (parseElement(safe)?.children ?? []).map((part) =>
    hexOf(childAt(part, 0), tags.oid) === dataOid ? octetsOf(childAt(part, 1, 0)) : Buffer.alloc(0),
  );
  try {
    const keys = parts
      .flatMap((part) => parseElement(part)?.children ?? [])
      .filter((bag) => keyBagOids.includes(hexOf(childAt(bag, 0), tags.oid) ?? ""))
      .flatMap((bag) => childAt(bag, 1, 0) ?? []);
    const [key, another] = keys;
    if (key === undefined) {
      const what = "PKCS #12 with only certificates, or with its key in the certificates' section";
      throw needsConversion(what, pkcs12Command);
    }
    if (another !== undefined) {
      throw refusal(
        `the PKCS #12 file contains ${keys.length} private keys. Print them, and import one: ${pkcs12Command}`,
      );
    }
    requireMac(childAt(file, 2), safe, passphrase);
    return Buffer.from(key.encoded);
  } finally {
    for (const copy of [safe, ...parts]) copy.fill(0);
  }
}

/** Without the MAC, damage to an Ed25519 key would go unnoticed: any 32 bytes are a key. */
function requireMac(mac: Element | undefined, safe: Buffer, passphrase: Uint8Array): void {
  if (mac === undefined) return;
  const [hash, blockBytes] = macHashes.get(hexOf(childAt(mac, 0, 0, 0), tags.oid) ?? "") ?? [];
  if (hash === undefined || blockBytes === undefined) {
    throw needsConversion("PKCS #12 with a MAC other than HMAC with SHA-1 or SHA-2", pkcs12Command);
  }
  const iterations = Number.parseInt(hexOf(childAt(mac, 2), tags.integer) ?? "1", 16);
  if (!(iterations >= 1)) throw damaged("the iteration count of its PKCS #12 MAC is invalid");
  if (iterations > maxIterations) {
    throw needsConversion(`PKCS #12 with more than ${maxIterations} iterations`, pkcs12Command);
  }
  const [salt, expected] = [octetsOf(childAt(mac, 1)), octetsOf(childAt(mac, 0, 1))];
  const toBlocks = (bytes: Buffer): Buffer =>
    bytes.length === 0
      ? bytes
      : Buffer.alloc(blockBytes * Math.ceil(bytes.length / blockBytes), bytes);
  const matches = (password: Buffer): boolean => {
    // RFC 7292, appendix B.2, with ID 3. The MAC key is as long as one digest, so there is one round.
    const blocks = toBlocks(password);
    let key: Buffer = Buffer.concat([Buffer.alloc(blockBytes, 3), toBlocks(salt), blocks]);
    for (let i = 0; i < iterations; i++) {
      const next = digestOf(hash, key, "buffer");
      key.fill(0);
      key = next;
    }
    const actual = createHmac(hash, key).update(safe).digest();
    for (const secret of [key, blocks, password]) secret.fill(0);
    return actual.equals(expected);
  };
  const bmpString = Buffer.from(`${new TextDecoder().decode(passphrase)}\0`, "utf16le").swap16();
  // Programs encode an absent passphrase with or without the terminating zero.
  if (matches(bmpString) || (passphrase.length === 0 && matches(Buffer.alloc(0)))) return;
  throw wrongPassphrase();
}
