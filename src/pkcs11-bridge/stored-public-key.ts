/**
 * @module Public keys that applications store on a token. Each is kept as a data object that holds a
 * SubjectPublicKeyInfo, the only form in which releases have stored one.
 */
import { createPublicKey, type webcrypto } from "node:crypto";
import { curveWith, ecdsaJwk } from "../dns/ecdsa-curves.js";
import type { KeyInfo, TokenObject } from "../client/index.js";
import { cka, ckr } from "./ckr.js";
import { CkrError } from "./ckr-error.js";

export type PublicNumbers = Pick<
  KeyInfo,
  "algorithm" | "modulus" | "modulusBits" | "publicExponent" | "point"
>;

/** The CKA_APPLICATION that marks such a data object. */
export const publicKeyMarker: Buffer = Buffer.from("Threshold HSM public key");

const nothing = new Uint8Array(0);
export const noModulus: Omit<PublicNumbers, "algorithm"> = {
  modulus: nothing,
  modulusBits: 0,
  publicExponent: nothing,
};

/**
 * The SubjectPublicKeyInfo of a STORE request, whose CKA_EC_POINT is a bare point.
 * @throws CkrError ATTRIBUTE_VALUE_INVALID
 */
export function publicKeyInfoOf(attributes: ReadonlyMap<number, Uint8Array>): Buffer {
  try {
    const key = createPublicKey({ key: jwkOf(attributes), format: "jwk" });
    return key.export({ type: "spki", format: "der" });
  } catch {
    const reason = "the attributes are not a valid RSA, P-256, P-384 or Ed25519 public key";
    throw new CkrError(ckr.ATTRIBUTE_VALUE_INVALID, reason);
  }
}

function jwkOf(attributes: ReadonlyMap<number, Uint8Array>): webcrypto.JsonWebKey {
  const [modulus, point = nothing] = [attributes.get(cka.MODULUS), attributes.get(cka.EC_POINT)];
  if (modulus !== undefined) {
    return { kty: "RSA", n: text(modulus), e: text(attributes.get(cka.PUBLIC_EXPONENT)) };
  }
  if (point.length === 32) return { kty: "OKP", crv: "Ed25519", x: text(point) };
  return ecdsaJwk(point.subarray(1));
}

/** Undefined for other objects, including marked ones that hold no public key: any client can write the marker. */
export function storedPublicKey({
  kind,
  fields,
  value,
}: Pick<TokenObject, "kind" | "fields" | "value">): PublicNumbers | undefined {
  if (kind !== "data" || !publicKeyMarker.equals(fields.application ?? nothing)) return undefined;
  try {
    const key = createPublicKey({ key: Buffer.from(value), type: "spki", format: "der" });
    const { kty, crv, n, e, x, y } = key.export({ format: "jwk" });
    if (crv === "Ed25519") return { ...noModulus, algorithm: "ed25519", point: bytes(x) };
    const curve = curveWith("name", crv);
    if (curve !== undefined) {
      const point = Buffer.concat([Uint8Array.of(4), bytes(x), bytes(y)]);
      return { ...noModulus, algorithm: curve.algorithm, point };
    }
    if (kty !== "RSA") return undefined;
    const modulusBits = key.asymmetricKeyDetails?.modulusLength ?? 0;
    return { algorithm: "rsa", modulus: bytes(n), modulusBits, publicExponent: bytes(e) };
  } catch {
    return undefined;
  }
}

export function isSamePublicKey(one: PublicNumbers, other: PublicNumbers): boolean {
  return (["modulus", "publicExponent", "point"] as const).every(
    (name) => Buffer.compare(one[name] ?? nothing, other[name] ?? nothing) === 0,
  );
}

function text(value: Uint8Array = nothing): string {
  return Buffer.from(value).toString("base64url");
}

function bytes(encoded = ""): Buffer {
  return Buffer.from(encoded, "base64url");
}
