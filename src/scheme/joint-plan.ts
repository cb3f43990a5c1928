/** @module The parts of a joint dealing that are the same in every scheme. */
import { HsmError } from "../base/errors.js";
import { isValidThreshold } from "../base/util/threshold.js";
import type { JointPlan, JointScheme } from "./joint.js";
import { framedHash } from "./math/bytes.js";
import type { PartyKey } from "./scheme.js";

/** Why no scheme can carry out the plan. `determining` shares determine the base's key, if that takes fewer than k. */
export function planFault(plan: JointPlan, determining?: number): string | undefined {
  const { purpose, base, parties, threshold, dealers, receivers } = plan;
  if (!isValidThreshold(threshold, parties)) {
    return `the threshold must be a majority of the nodes, not ${threshold} of ${parties}`;
  }
  if ((purpose === "generation") !== (base === undefined)) {
    return "a refresh or resharing needs a base dealing, and a generation must have none";
  }
  if (!areParties(receivers, parties) || !areParties(dealers, base?.parties ?? parties)) {
    return "dealers and receivers must be distinct parties in ascending order";
  }
  if (base === undefined) {
    if (receivers.length < threshold) return `a generation needs at least ${threshold} nodes`;
    return String(dealers) === String(receivers) ? undefined : "every receiver must also deal";
  }
  const fewest = (purpose === "redeal" ? determining : undefined) ?? base.threshold;
  if (dealers.length < fewest) return `at least ${fewest} holders must deal`;
  if (dealers.length > base.threshold) return `at most ${base.threshold} holders may deal`;
  if (receivers.length !== parties) return `all ${parties} nodes must receive a share`;
  if (purpose !== "refresh") return undefined;
  if (parties !== base.parties || threshold !== base.threshold) {
    return "a refresh cannot change the number of nodes or the threshold";
  }
  return threshold > 1 ? undefined : "a key with a single share cannot be refreshed";
}

function areParties(list: readonly number[], parties: number): boolean {
  return list.every(
    (one, i) => Number.isInteger(one) && one > (list[i - 1] ?? 0) && one <= parties,
  );
}

/** 1 … n */
export function allParties({ parties }: Pick<JointPlan, "parties">): number[] {
  return Array.from({ length: parties }, (_, i) => i + 1);
}

/** What a dealer's proof is bound to. Its label keeps it from passing as a plain share proof. */
export function contributionBinding(
  { purpose, parties, threshold, dealers, receivers }: JointPlan,
  dealer: number,
  commitments: readonly Uint8Array[],
  context: Uint8Array,
): Uint8Array {
  return framedHash([
    Buffer.from(`thsm/v1 joint ${purpose}`),
    Uint8Array.of(threshold, parties, dealer),
    Uint8Array.from(dealers),
    Uint8Array.from(receivers),
    context,
    ...commitments,
  ]);
}

/** What a proof of a key share is bound to. */
export function shareBinding(key: PartyKey, party: number, context: Uint8Array): Uint8Array {
  const shape = Uint8Array.of(key.threshold, key.parties, party);
  return framedHash([Buffer.from("thsm/v1 joint share"), shape, context]);
}

/** The leader's methods for schemes without subset keys. */
export const leadsNothing: Pick<JointScheme, "lead" | "isLead"> = {
  lead: () => ({ commitments: [], pieceOf: () => new Uint8Array(), erase() {} }),
  isLead: (_plan, _party, commitments) => commitments.length === 0,
};

/**
 * Guards `pieceOf`: a polynomial's value at 0 is the dealer's secret.
 * @throws RangeError
 */
export function requireReceiver({ receivers }: JointPlan, party: number): void {
  if (!receivers.includes(party)) throw new RangeError(`party ${party} is not a receiver`);
}

/** @throws HsmError `ERR_INVALID_KEY_SHARE` unless `share` is the party's share of `key` */
export async function requireShare(
  key: PartyKey,
  party: number,
  share: Uint8Array | undefined,
): Promise<Uint8Array> {
  if (share !== undefined && (await key.isShareOf(party, share))) return share;
  throw new HsmError("ERR_INVALID_KEY_SHARE", `expected the key share of party ${party}`);
}

export function invalidCommitments(party: number): HsmError {
  return new HsmError("ERR_INVALID_MESSAGE", `the commitments of party ${party} are out of range`);
}

export function erasedContribution(): HsmError {
  return new HsmError("ERR_INTERNAL", "the contribution is already erased");
}
