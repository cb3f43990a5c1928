/** @module The curves of threshold ECDSA (SP 800-186, section 3.2.1): y² = x³ − 3x + b modulo p. */
import { HsmError } from "../../base/errors.js";
import { bytesToNumber, numberToBytes } from "../math/bytes.js";

export interface EcdsaCurve {
  readonly algorithm: "p256" | "p384";
  readonly name: "P-256" | "P-384";
  readonly openssl: string;
  /** The hash that DNSSEC, X.509 and SSH use with this curve. */
  readonly hash: "sha256" | "sha384";
  /** q: the group order. Secrets, digests and signatures are scalars modulo q. */
  readonly order: bigint;
  readonly fieldPrime: bigint;
  readonly constantB: bigint;
  /** Bytes of a scalar, and of a coordinate. */
  readonly numberLength: number;
  /** Bytes of a point: x ‖ y. */
  readonly pointLength: number;
  /** The start of a key share: four letters and the version. */
  readonly magic: Uint8Array;
  /** As in `ThresholdKey`. */
  readonly price: number;
}

export const p256: EcdsaCurve = {
  algorithm: "p256",
  name: "P-256",
  openssl: "prime256v1",
  hash: "sha256",
  order: 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n,
  fieldPrime: 2n ** 256n - 2n ** 224n + 2n ** 192n + 2n ** 96n - 1n,
  constantB: 0x5ac635d8aa3a93e7b3ebbd55769886bc651d06b0cc53b0f63bce3c3e27d2604bn,
  numberLength: 32,
  pointLength: 64,
  magic: Buffer.from("THP2\x01"),
  price: 0.015,
};

export const p384: EcdsaCurve = {
  algorithm: "p384",
  name: "P-384",
  openssl: "secp384r1",
  hash: "sha384",
  order:
    0xffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973n,
  fieldPrime: 2n ** 384n - 2n ** 128n - 2n ** 96n + 2n ** 32n - 1n,
  constantB:
    0xb3312fa7e23ee7e4988e056be3f82d19181d9c6efe8141120314088f5013875ac656398d8a2ed19d2a85c8edd3ec2aefn,
  numberLength: 48,
  pointLength: 96,
  magic: Buffer.from("THP3\x01"),
  price: 0.1,
};

export const ecdsaCurves: readonly EcdsaCurve[] = [p256, p384];

/** Undefined for an algorithm that is not ECDSA. */
export function ecdsaCurveOf(algorithm: string | undefined): EcdsaCurve | undefined {
  return ecdsaCurves.find((curve) => curve.algorithm === algorithm);
}

/** The signed scalar: the digest's leftmost bits, or all if it is short, modulo q (RFC 6979, section 2.3.2). */
export function messageOfDigest(curve: EcdsaCurve, digest: Uint8Array): Uint8Array {
  if (isMessage(curve, digest)) return new Uint8Array(digest);
  const number = bytesToNumber(digest.subarray(0, curve.numberLength)) % curve.order;
  return numberToBytes(number, curve.numberLength);
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` unless the message is a scalar below q */
export function requireMessage(curve: EcdsaCurve, message: Uint8Array): void {
  if (isMessage(curve, message)) return;
  throw new HsmError("ERR_INVALID_ARGUMENT", `expected a number below the order of ${curve.name}`);
}

function isMessage({ numberLength, order }: EcdsaCurve, bytes: Uint8Array): boolean {
  // Both orders begin with 0xff, so the conversion is rarely needed.
  return bytes.length === numberLength && (bytes[0] !== 0xff || bytesToNumber(bytes) < order);
}
