/** @module Reconstructs an elliptic private key from the scalars of key shares or of a backup. Run it only in a dealer process. */
import { HsmError } from "../../base/errors.js";
import { isLogarithm, weightAtZero, weightedSum, type EllipticGroup } from "./group.js";

/** The caller erases the result. @throws HsmError `ERR_INVALID_KEY_SHARE` */
export function recoverScalar(
  group: EllipticGroup,
  publicKey: Uint8Array,
  scalars: ReadonlyMap<number, Uint8Array>,
): Uint8Array {
  const secrets = group.secrets();
  if ([...scalars.values()].every((one) => secrets.isReduced(one))) {
    const quorum = [...scalars.keys()];
    const terms = [...scalars].map(
      ([party, one]) => [weightAtZero(group.order, quorum, party), one] as const,
    );
    const whole = weightedSum(group, secrets, terms);
    if (isLogarithm(secrets, whole, publicKey)) return whole;
    whole.fill(0);
  }
  throw new HsmError("ERR_INVALID_KEY_SHARE", "the shares do not reconstruct the key");
}
