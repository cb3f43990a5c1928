/** @module Standard ECDSA verification from a digest. Node.js can only verify from the whole message. */
import { HsmError } from "../../base/errors.js";
import { type EcdsaCurve, ecdsaCurves, messageOfDigest, requireMessage } from "./curves.js";
import { arithmeticOf } from "./native.js";
import { parsePoint } from "./points.js";

/** @throws HsmError `ERR_INVALID_ARGUMENT` for a message that is out of range */
export function verifyMessage(
  curve: EcdsaCurve,
  publicKey: Uint8Array,
  message: Uint8Array,
  signature: Uint8Array,
): boolean {
  requireMessage(curve, message);
  if (signature.length !== 2 * curve.numberLength) return false;
  const batch = { publicKey, messages: message, signatures: signature };
  return arithmeticOf(curve).verify(batch)[0] === true;
}

/**
 * Verifies a signature of `digest` under the uncompressed public `point`, whose length selects P-256 or P-384.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export function verifyDigest(
  point: Uint8Array,
  digest: Uint8Array,
  signature: Uint8Array,
): boolean {
  const publicKey = point.subarray(1);
  const curve = ecdsaCurves.find((one) => parsePoint(one, publicKey) !== undefined);
  if (point[0] !== 4 || curve === undefined) {
    throw new HsmError("ERR_INVALID_ARGUMENT", "expected a point of the curve");
  }
  return verifyMessage(curve, publicKey, messageOfDigest(curve, digest), signature);
}
