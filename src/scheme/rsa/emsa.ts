/**
 * @module Signature encodings: EMSA-PKCS1-v1_5 and EMSA-PSS (RFC 8017 section 9), an opaque payload in PKCS #1
 * type 1 padding (CKM_RSA_PKCS), and raw blocks for signing or decryption.
 */
import { createHash } from "node:crypto";
import { HsmError } from "../../base/errors.js";
import { concatBytes } from "../math/bytes.js";
import { digestInfo, hashInfos } from "./digest-info.js";
import { mgf1 } from "./mgf1.js";
import { encodingsOf, type Encoding, type Hash } from "../types.js";

/** What to encode. */
export interface EncodingInput {
  readonly encoding: Encoding;
  /** The digest's hash; absent exactly for "pkcs1v15-opaque", "raw" and "decrypt". */
  readonly hash?: Hash;
  /** The digest; the payload to pad; or the whole block, as long as the modulus. */
  readonly data: Uint8Array;
  /** The salt, which "pss" requires and no other encoding takes. All parties must use the same one. It may be empty. */
  readonly salt?: Uint8Array;
}

/**
 * The encoded message, as long as the modulus. Whether a raw block is below N is checked where it is signed.
 * @throws HsmError `ERR_UNSUPPORTED_MECHANISM` for an unknown encoding or hash, `ERR_INVALID_ARGUMENT` for
 * a hash or salt too many or missing, and for lengths that do not fit.
 */
export function encodeMessage(
  { modulusBits }: { readonly modulusBits: number },
  { encoding, hash, data, salt }: EncodingInput,
): Uint8Array {
  const length = Math.ceil(modulusBits / 8);
  if (!encodingsOf.rsa.includes(encoding)) {
    throw new HsmError("ERR_UNSUPPORTED_MECHANISM", "unknown encoding");
  }
  check((salt !== undefined) === (encoding === "pss"), "a salt for pss, and none otherwise");
  if (encoding === "pkcs1v15-opaque" || encoding === "raw" || encoding === "decrypt") {
    check(hash === undefined, `no hash for ${encoding}`);
    if (encoding === "pkcs1v15-opaque") return padType1(data, length);
    check(data.length === length, `a raw block of ${length} bytes, got ${data.length}`);
    return Uint8Array.from(data);
  }
  if (hash === undefined || !Object.hasOwn(hashInfos, hash)) {
    throw new HsmError("ERR_UNSUPPORTED_MECHANISM", "unknown or missing hash");
  }
  check(encoding !== "checkpoint" || hash === "sha256", "sha256 for a checkpoint");
  const expected = hashInfos[hash].length;
  check(data.length === expected, `a digest of ${expected} bytes, got ${data.length}`);
  return salt === undefined
    ? padType1(digestInfo(hash, data), length)
    : encodePss(hash, data, salt, modulusBits);
}

/** RFC 8017 section 9.2, steps 3 to 5: 00 01 FF…FF 00 ‖ payload, at least eight FF. */
function padType1(payload: Uint8Array, length: number): Uint8Array {
  check(payload.length <= length - 11, `at most ${length - 11} bytes, got ${payload.length}`);
  const encoded = new Uint8Array(length).fill(0xff);
  encoded[0] = 0x00;
  encoded[1] = 0x01;
  encoded[length - payload.length - 1] = 0x00;
  encoded.set(payload, length - payload.length);
  return encoded;
}

/**
 * RFC 8017 section 9.1.1 from step 4 on, with emBits = modulusBits - 1, MGF1 over the same hash, and the salt
 * given instead of drawn: a threshold signature needs one encoded message for all parties.
 */
function encodePss(
  hash: Hash,
  digest: Uint8Array,
  salt: Uint8Array,
  modulusBits: number,
): Uint8Array {
  const { zeros, length, topBits } = pssShape(modulusBits);
  const maxSaltLength = length - digest.length - 2;
  check(salt.length <= maxSaltLength, `at most ${maxSaltLength} bytes of salt, got ${salt.length}`);
  const h = createHash(hash).update(new Uint8Array(8)).update(digest).update(salt).digest();
  const block = new Uint8Array(length - h.length - 1);
  block[block.length - salt.length - 1] = 0x01;
  block.set(salt, block.length - salt.length);
  const mask = mgf1(hash, h, block.length);
  const masked = block.map((byte, i) => byte ^ (mask[i] ?? 0));
  masked[0] = (masked[0] ?? 0) & topBits;
  return concatBytes([new Uint8Array(zeros), masked, h, Uint8Array.of(0xbc)]);
}

/**
 * The salt inside an EMSA-PSS encoded message, undefined where there is none (RFC 8017 section 9.1.2,
 * steps 4 to 11). Nothing is verified by it: encode the digest with this salt and compare.
 */
export function pssSaltOf(
  hash: Hash,
  { modulusBits }: { readonly modulusBits: number },
  encodedMessage: Uint8Array,
): Uint8Array | undefined {
  const { zeros, length, topBits } = pssShape(modulusBits);
  const split = length - hashInfos[hash].length - 1;
  if (split <= 0) return undefined;
  const message = encodedMessage.subarray(zeros);
  const mask = mgf1(hash, message.subarray(split, -1), split);
  const block = message.subarray(0, split).map((byte, i) => byte ^ (mask[i] ?? 0));
  block[0] = (block[0] ?? 0) & topBits;
  const separator = block.findIndex((byte) => byte !== 0);
  return block[separator] === 0x01 ? block.slice(separator + 1) : undefined;
}

/**
 * The encoded message is one bit shorter than the modulus. If the modulus has 8j+1 bits, a zero byte precedes
 * it.
 */
function pssShape(modulusBits: number): { zeros: number; length: number; topBits: number } {
  const length = Math.ceil((modulusBits - 1) / 8);
  const topBits = 0xff >> (8 * length - (modulusBits - 1));
  return { zeros: Math.ceil(modulusBits / 8) - length, length, topBits };
}

function check(holds: boolean, expected: string): void {
  if (!holds) throw new HsmError("ERR_INVALID_ARGUMENT", `expected ${expected}`);
}
