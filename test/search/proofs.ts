/** @module A scheme without arithmetic, so that the real `settlement.ts` judges proofs at little cost. */
import type { DealingRecord } from "../../src/keys/dealing.js";
import { confirmationContext } from "../../src/keys/settlement.js";
import type { JointScheme } from "../../src/scheme/joint.js";
import { addJointScheme, addPartyScheme } from "../../src/scheme/party-schemes.js";
import type { PartyScheme } from "../../src/scheme/scheme.js";
import { toBase64url } from "../../src/base/util/encoding.js";

export const idealScheme = { algorithm: "search", scheme: "ideal" } as const;

/** A valid proof is its own context. The search lets only those who know the share publish it. */
export function validProof(dealing: DealingRecord, party: number): string {
  return toBase64url(confirmationContext(dealing, party));
}

export const invalidProof = "AAAA";

// The public values of a forged dealing are consistent too, and have the right public key.
const key = { ...idealScheme, point: Uint8Array.of(1), isSound: () => true };
const joint: Pick<JointScheme, "isShareProof"> = {
  isShareProof: (_key, _party, proof, context) => Buffer.compare(proof, context) === 0,
};
addPartyScheme({ ...idealScheme, open: () => key } as unknown as PartyScheme);
addJointScheme(idealScheme, joint as JointScheme);
