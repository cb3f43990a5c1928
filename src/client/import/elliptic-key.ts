/** @module Imported Ed25519 and ECDSA private keys. Runs only in the dealer process. */
import {
  createECDH,
  createHash,
  createPrivateKey,
  createPublicKey,
  type webcrypto,
  type KeyObject,
} from "node:crypto";
import { curveWith, type NamedCurve } from "../../dns/ecdsa-curves.js";
import type { KeyAlgorithm } from "../../scheme/index.js";

/** Secret. */
export interface EllipticKey {
  readonly kind: Exclude<KeyAlgorithm, "rsa">;
  /** The seed of RFC 8032, or a big-endian scalar of its curve's length. */
  readonly secret: Uint8Array;
  /** In DNSKEY format: 32 bytes, or x ‖ y. */
  readonly publicKey: Uint8Array;
}

const seedLength = 32;
/** The PKCS #8 prefix of an Ed25519 seed (RFC 8410). */
const seedHead = Buffer.from("302e020100300506032b657004220420", "hex");

/** Undefined unless the key is on a supported curve. */
export function ellipticKindOf(key: KeyObject): EllipticKey["kind"] | undefined {
  const { asymmetricKeyType: type, asymmetricKeyDetails: details } = key;
  if (type === "ed25519") return type;
  return type === "ec" ? curveWith("openssl", details?.namedCurve)?.algorithm : undefined;
}

/** Undefined unless the private and public keys match, which OpenSSL does not check. */
export function ellipticKeyOf(kind: EllipticKey["kind"], key: KeyObject): EllipticKey | undefined {
  let jwk: webcrypto.JsonWebKey;
  try {
    jwk = key.export({ format: "jwk" });
  } catch {
    // The scalar 0 gives the point at infinity, which has no coordinates.
    return undefined;
  }
  const { d, x = "", y = "" } = jwk;
  const found = ellipticKeyIn(kind, d);
  const publicKey = Buffer.concat([x, y].map((text) => Buffer.from(text, "base64url")));
  return found !== undefined && publicKey.equals(found.publicKey) ? found : undefined;
}

/** Builds the key from a secret in base64 or base64url. Undefined if the secret is invalid. */
export function ellipticKeyIn(kind: EllipticKey["kind"], text = ""): EllipticKey | undefined {
  const bytes = Buffer.from(text, "base64");
  try {
    return ellipticKeyFrom(kind, bytes);
  } finally {
    bytes.fill(0);
  }
}

/** `ellipticKeyIn` for bytes, which the caller erases. */
export function ellipticKeyFrom(
  kind: EllipticKey["kind"],
  written: Uint8Array,
): EllipticKey | undefined {
  const curve = curveWith("algorithm", kind);
  const secretLength = curve?.numberLength ?? seedLength;
  // A signed integer has a leading zero byte if its top bit is set. A number may also lack its leading zeros.
  const excess = Math.max(0, written.length - secretLength);
  if (written.subarray(0, excess).some((byte) => byte !== 0)) return undefined;
  const bytes = written.subarray(excess);
  if (kind === "ed25519" && bytes.length !== secretLength) return undefined;
  const secret = new Uint8Array(secretLength);
  secret.set(bytes, secretLength - bytes.length);
  const publicKey = curve === undefined ? ed25519KeyOf(secret) : pointOf(curve, secret);
  return publicKey === undefined ? undefined : { kind, secret, publicKey };
}

/** The secret scalar, encoded as its scheme's dealer expects it. */
export function wholeOf({ kind, secret }: EllipticKey): Uint8Array {
  if (kind !== "ed25519") return Uint8Array.from(secret);
  // Derives the little-endian scalar from the seed (RFC 8032, section 5.1.5).
  const digest = createHash("sha512").update(secret).digest();
  const whole = Uint8Array.from(digest.subarray(0, seedLength));
  digest.fill(0);
  whole[0] = (whole[0] ?? 0) & 0xf8;
  whole[31] = ((whole[31] ?? 0) & 0x7f) | 0x40;
  return whole;
}

function ed25519KeyOf(seed: Uint8Array): Uint8Array {
  const key = Buffer.concat([seedHead, seed]);
  const { x = "" } = createPublicKey(
    createPrivateKey({ key, format: "der", type: "pkcs8" }),
  ).export({
    format: "jwk",
  });
  key.fill(0);
  return Uint8Array.from(Buffer.from(x, "base64url"));
}

/** Undefined if the scalar is not in 1 … q−1. */
function pointOf({ openssl }: NamedCurve, secret: Uint8Array): Uint8Array | undefined {
  const curve = createECDH(openssl);
  try {
    curve.setPrivateKey(secret);
  } catch {
    return undefined;
  }
  return Uint8Array.from(curve.getPublicKey().subarray(1));
}
