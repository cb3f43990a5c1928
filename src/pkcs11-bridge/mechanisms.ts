/** @module Parses PKCS#11 mechanisms, and converts them to the client's signing and padding inputs. */
import {
  parseDigestInfo,
  type Hash,
  type KeyAlgorithm,
  type Padding,
  type SignInput,
} from "../client/index.js";
import { ckm, ckr } from "./ckr.js";
import { CkrError } from "./ckr-error.js";
import type { Reader } from "./rpc/codec.js";

const wireHashes: readonly (Hash | undefined)[] = [
  undefined,
  "sha1",
  "sha224",
  "sha256",
  "sha384",
  "sha512",
];

export const hashMechanisms: Readonly<
  Record<Hash, { pkcs1: number; pss: number; ecdsa?: number }>
> = {
  sha1: { pkcs1: ckm.SHA1_RSA_PKCS, pss: ckm.SHA1_RSA_PKCS_PSS },
  sha224: { pkcs1: ckm.SHA224_RSA_PKCS, pss: ckm.SHA224_RSA_PKCS_PSS },
  sha256: { pkcs1: ckm.SHA256_RSA_PKCS, pss: ckm.SHA256_RSA_PKCS_PSS, ecdsa: ckm.ECDSA_SHA256 },
  sha384: { pkcs1: ckm.SHA384_RSA_PKCS, pss: ckm.SHA384_RSA_PKCS_PSS, ecdsa: ckm.ECDSA_SHA384 },
  sha512: { pkcs1: ckm.SHA512_RSA_PKCS, pss: ckm.SHA512_RSA_PKCS_PSS, ecdsa: ckm.ECDSA_SHA512 },
};
const hashing = Object.values(hashMechanisms);
const pkcs1 = new Set(hashing.map((one) => one.pkcs1));
const pss = new Set([ckm.RSA_PKCS_PSS, ...hashing.map((one) => one.pss)]);
const ecdsa = new Set(hashing.map((one) => one.ecdsa));

const wireAlgorithms: readonly KeyAlgorithm[] = ["rsa", "p256", "ed25519", "p384"];
/** In place of a salt length: the length follows in two bytes. */
const longSalt = 255;
/** The longest PSS salt, with a 4096-bit key and SHA-1. */
const maxSaltBytes = 490;

/** @throws CkrError CURVE_NOT_SUPPORTED; HsmError `ERR_INVALID_MESSAGE` */
export function readAlgorithm(reader: Reader): KeyAlgorithm {
  const algorithm = wireAlgorithms[reader.u8()];
  if (algorithm === undefined) throw unsupportedCurve();
  return algorithm;
}

/** @throws as `readAlgorithm` */
export function readCurve(reader: Reader): KeyAlgorithm {
  const algorithm = readAlgorithm(reader);
  if (algorithm === "rsa") throw unsupportedCurve();
  return algorithm;
}

function unsupportedCurve(): CkrError {
  const text = "unsupported curve: this token supports P-256, P-384 and Ed25519";
  return new CkrError(ckr.CURVE_NOT_SUPPORTED, text);
}

function unsupportedHash(): CkrError {
  const text = "the mechanism needs a hash: SHA-1, SHA-224, SHA-256, SHA-384 or SHA-512";
  return new CkrError(ckr.MECHANISM_PARAM_INVALID, text);
}

/** Mechanism, hash, salt and data, as SIGN and VERIFY carry them. */
export interface MechanismInput {
  readonly mechanism: number;
  readonly hash: Hash | undefined;
  readonly saltLength: number;
  readonly data: Uint8Array;
}

/** @throws CkrError MECHANISM_PARAM_INVALID; HsmError `ERR_INVALID_MESSAGE` */
export function readMechanism(reader: Reader): MechanismInput {
  const [mechanism, hash, shortSalt] = [reader.u32(), reader.u8(), reader.u8()];
  if (hash >= wireHashes.length) throw unsupportedHash();
  const saltLength = shortSalt === longSalt ? reader.u16() : shortSalt;
  if (saltLength > maxSaltBytes) {
    const text = `the PSS salt has ${saltLength} bytes, but no key allows more than ${maxSaltBytes}`;
    throw new CkrError(ckr.MECHANISM_PARAM_INVALID, text);
  }
  return { mechanism, hash: wireHashes[hash], saltLength, data: reader.bytes() };
}

/** Mechanism, hashes, label and data, as DECRYPT and ENCRYPT carry them. */
export interface EncryptionInput {
  readonly mechanism: number;
  readonly hash: Hash | undefined;
  readonly maskHash: Hash | undefined;
  readonly label: Uint8Array;
  readonly data: Uint8Array;
}

/** @throws CkrError MECHANISM_PARAM_INVALID; HsmError `ERR_INVALID_MESSAGE` */
export function readEncryption(reader: Reader): EncryptionInput {
  const [mechanism, hash, maskHash] = [reader.u32(), reader.u8(), reader.u8()];
  if (hash >= wireHashes.length || maskHash >= wireHashes.length) {
    throw unsupportedHash();
  }
  const [label, data] = [reader.bytes(), reader.bytes()];
  return { mechanism, hash: wireHashes[hash], maskHash: wireHashes[maskHash], label, data };
}

/** @throws CkrError MECHANISM_INVALID, MECHANISM_PARAM_INVALID */
export function toPadding({ mechanism, hash, maskHash, label }: EncryptionInput): Padding {
  if (mechanism === ckm.RSA_PKCS) return { padding: "pkcs1v15" };
  if (mechanism === ckm.RSA_X_509) return { padding: "none" };
  if (mechanism !== ckm.RSA_PKCS_OAEP) {
    throw new CkrError(ckr.MECHANISM_INVALID, unsupportedMechanismText(mechanism));
  }
  if (hash === undefined || maskHash === undefined) {
    throw unsupportedHash();
  }
  return { padding: "oaep", hash, maskHash, label };
}

/**
 * Builds the client's input. `modulusBytes` applies to RSA keys. CKM_RSA_PKCS passes an encoded DigestInfo,
 * which is parsed here because the nodes need the hash and the digest.
 * @throws CkrError MECHANISM_INVALID, MECHANISM_PARAM_INVALID or DATA_LEN_RANGE
 */
export function toSignInput(keyId: string, modulusBytes: number, input: MechanismInput): SignInput {
  const { mechanism, hash, saltLength, data } = input;
  if (mechanism === ckm.RSA_PKCS) {
    const info = parseDigestInfo(data);
    if (info === undefined) return { keyId, encoding: "pkcs1v15-opaque", data };
    return { keyId, encoding: "pkcs1v15", hash: info.hash, data: info.digest };
  }
  if (mechanism === ckm.RSA_X_509) {
    if (data.length > modulusBytes) {
      const text = `the block has ${data.length} bytes, but the key's modulus has ${modulusBytes}`;
      throw new CkrError(ckr.DATA_LEN_RANGE, text);
    }
    const block = new Uint8Array(modulusBytes);
    block.set(data, modulusBytes - data.length);
    return { keyId, encoding: "raw", data: block };
  }
  if (mechanism === ckm.EDDSA) return { keyId, encoding: "eddsa", data };
  if (mechanism === ckm.ECDSA) return { keyId, encoding: "ecdsa", data };
  if (!pkcs1.has(mechanism) && !pss.has(mechanism) && !ecdsa.has(mechanism)) {
    throw new CkrError(ckr.MECHANISM_INVALID, unsupportedMechanismText(mechanism));
  }
  if (hash === undefined) throw unsupportedHash();
  if (ecdsa.has(mechanism)) return { keyId, encoding: "ecdsa", hash, data };
  return pkcs1.has(mechanism)
    ? { keyId, encoding: "pkcs1v15", hash, data }
    : { keyId, encoding: "pss", hash, saltLength, data };
}

export function mechanismName(mechanism: number): string {
  const [name] = Object.entries(ckm).find(([, number]) => number === mechanism) ?? [];
  return name === undefined ? `mechanism 0x${mechanism.toString(16)}` : `CKM_${name}`;
}

function unsupportedMechanismText(mechanism: number): string {
  const all = Object.keys(ckm).map((name) => `CKM_${name}`);
  return `mechanism 0x${mechanism.toString(16)} is not supported; this token supports ${all.join(", ")}`;
}
