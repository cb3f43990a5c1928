/** @module Private keys on Ed25519 and P-256 that were made elsewhere. Runs in the dealing process alone. */
import {
  createECDH,
  createHash,
  createPrivateKey,
  createPublicKey,
  type JsonWebKey,
  type KeyObject,
} from "node:crypto";
import type { KeyAlgorithm } from "../../scheme/index.js";

/** Secret. */
export interface EllipticKey {
  readonly kind: Exclude<KeyAlgorithm, "rsa">;
  /** 32 bytes: RFC 8032's seed, or a number, big-endian. */
  readonly secret: Uint8Array;
  /** As a DNSKEY record has it: 32 bytes, or x ‖ y. */
  readonly publicKey: Uint8Array;
}

const secretLength = 32;
/** Before a seed in PKCS #8 (RFC 8410). */
const seedHead = Buffer.from("302e020100300506032b657004220420", "hex");

/** Which kind OpenSSL's key is; undefined for RSA, for others, and for one on another curve. */
export function ellipticKindOf(key: KeyObject): EllipticKey["kind"] | undefined {
  const { asymmetricKeyType: type, asymmetricKeyDetails: details } = key;
  if (type === "ed25519") return type;
  return type === "ec" && details?.namedCurve === "prime256v1" ? "p256" : undefined;
}

/** Undefined unless its halves go together, which OpenSSL does not look at. */
export function ellipticKeyOf(kind: EllipticKey["kind"], key: KeyObject): EllipticKey | undefined {
  let jwk: JsonWebKey;
  try {
    jwk = key.export({ format: "jwk" });
  } catch {
    // The public key of the number 0 has no coordinates.
    return undefined;
  }
  const { d, x = "", y = "" } = jwk;
  const found = ellipticKeyIn(kind, d);
  const publicKey = Buffer.concat([x, y].map((text) => Buffer.from(text, "base64url")));
  return found !== undefined && publicKey.equals(found.publicKey) ? found : undefined;
}

/** Of a secret in base64 or base64url; undefined for one that no key has. */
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
  // A signed integer has a leading zero byte if its top bit is set. A number may also lack its leading zeros.
  const excess = Math.max(0, written.length - secretLength);
  if (written.subarray(0, excess).some((byte) => byte !== 0)) return undefined;
  const bytes = written.subarray(excess);
  if (kind === "ed25519" && bytes.length !== secretLength) return undefined;
  const secret = new Uint8Array(secretLength);
  secret.set(bytes, secretLength - bytes.length);
  const publicKey = kind === "p256" ? pointOf(secret) : ed25519KeyOf(secret);
  return publicKey === undefined ? undefined : { kind, secret, publicKey };
}

/** The private key as its scheme deals it. Secret. */
export function wholeOf({ kind, secret }: EllipticKey): Uint8Array {
  if (kind === "p256") return Uint8Array.from(secret);
  // RFC 8032, section 5.1.5: the number that a seed stands for. Little-endian.
  const digest = createHash("sha512").update(secret).digest();
  const whole = Uint8Array.from(digest.subarray(0, secretLength));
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

/** Undefined for a number that is not in 1 … q−1. */
function pointOf(secret: Uint8Array): Uint8Array | undefined {
  const curve = createECDH("prime256v1");
  try {
    curve.setPrivateKey(secret);
  } catch {
    return undefined;
  }
  return Uint8Array.from(curve.getPublicKey().subarray(1));
}
