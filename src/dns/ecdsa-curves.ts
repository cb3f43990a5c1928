/** @module The supported ECDSA curves, as DNSSEC (RFC 6605) and the formats of key files identify them. */
import type { webcrypto } from "node:crypto";

export interface NamedCurve {
  /** The algorithm of its keys. */
  readonly algorithm: "p256" | "p384";
  /** In FIPS 186 and in a JWK. */
  readonly name: string;
  readonly openssl: string;
  readonly openssh: string;
  /** The DER of its object identifier. */
  readonly oid: Uint8Array;
  /** The number of its DNSSEC algorithm, which signs digests of `hash`. */
  readonly dnssec: number;
  readonly hash: "sha256" | "sha384";
  /** Bytes of a scalar or a coordinate. */
  readonly numberLength: number;
}

export const namedCurves: readonly NamedCurve[] = [
  {
    algorithm: "p256",
    name: "P-256",
    openssl: "prime256v1",
    openssh: "ecdsa-sha2-nistp256",
    oid: Buffer.from("06082a8648ce3d030107", "hex"),
    dnssec: 13,
    hash: "sha256",
    numberLength: 32,
  },
  {
    algorithm: "p384",
    name: "P-384",
    openssl: "secp384r1",
    openssh: "ecdsa-sha2-nistp384",
    oid: Buffer.from("06052b81040022", "hex"),
    dnssec: 14,
    hash: "sha384",
    numberLength: 48,
  },
];

/** The ECDSA curve whose `field` has this value, if there is one. */
export function curveWith(
  field: "algorithm" | "name" | "openssl" | "dnssec" | "numberLength",
  value: string | number | undefined,
): NamedCurve | undefined {
  return namedCurves.find((curve) => curve[field] === value);
}

export function isEcdsa(algorithm: string): boolean {
  return curveWith("algorithm", algorithm) !== undefined;
}

/** The JWK of the point x ‖ y. If no curve has points of this length, node:crypto rejects the result. */
export function ecdsaJwk(point: Uint8Array): webcrypto.JsonWebKey {
  const [bytes, half] = [Buffer.from(point), point.length / 2];
  const crv = curveWith("numberLength", half)?.name ?? "unknown";
  return {
    kty: "EC",
    crv,
    x: bytes.toString("base64url", 0, half),
    y: bytes.toString("base64url", half),
  };
}

/** The DNSSEC algorithm of an elliptic-curve key. Undefined for other keys. */
export function dnssecAlgorithmOf(algorithm: string): number | undefined {
  return algorithm === "ed25519" ? 15 : curveWith("algorithm", algorithm)?.dnssec;
}
