/**
 * @module Checks whether a key can be refreshed, and computes the next public record from the dealers'
 * commitments.
 */
import { HsmError, reasonOf } from "../../errors.js";
import { fromBase64url } from "../../util/encoding.js";
import { proposedNumbers, type ProposedNumbers } from "../../keys/group-key.js";
import type { DealingRecord } from "../../keys/dealing.js";
import { redealsOf, type KeyRecord, type RefreshRecord } from "../../keys/key-record.js";
import { isExpired } from "../../keys/redeal.js";
import { refreshCount } from "../../keys/refresh.js";
import { schemeOf, type ThresholdKey } from "../../scheme/index.js";

/** Why the key cannot be refreshed now, even with retries. Undefined if it can. */
export function whyNotRefreshable(record: KeyRecord, isJoint = false): string | undefined {
  const { proposal, dealing } = record;
  const most = schemeOf(proposal)?.refresh?.most ?? (isJoint ? Infinity : 0);
  const { parties, holders, threshold } = dealing;
  const isPossible = threshold > 1 && refreshCount(record) < most;
  if (!isPossible) return "its shares cannot be refreshed: use thsm key redeal to replace them";
  // A pending redeal needs the current shares. A request that fewer than k nodes have seen does not count.
  const isRedealPending = redealsOf(record).some(
    (one) =>
      one.end === undefined &&
      !isExpired(one, Date.now()) &&
      parties.filter((node) => one.seen.has(node)).length >= threshold,
  );
  if (isRedealPending) return "a redeal of the key is in progress";
  const lacking = parties.filter((_, i) => !holders.includes(i + 1));
  return lacking.length === 0
    ? undefined
    : `a refresh needs all of the key's nodes, but ${lacking.join(", ")} has no share: use thsm key redeal instead`;
}

/** The commitments of these dealers yield no valid dealing, so other parties must deal. */
export class WrongCommitments extends HsmError {
  readonly dealers: readonly number[];

  constructor({ parties }: DealingRecord, dealers: readonly number[], cause: unknown) {
    const names = dealers.map((party) => parties[party - 1]).join(", ");
    super(
      "ERR_INVALID_MESSAGE",
      `one of ${names} published invalid commitments: ${reasonOf(cause)}`,
      { cause },
    );
    this.dealers = dealers;
  }
}

/**
 * The public numbers of the refreshed dealing.
 * @throws HsmError WrongCommitments
 */
export function nextNumbers(
  record: KeyRecord,
  key: ThresholdKey,
  dealt: RefreshRecord["dealt"],
): ProposedNumbers {
  const refresh = schemeOf(record.proposal)?.refresh;
  if (refresh === undefined) {
    throw new HsmError(
      "ERR_UNSUPPORTED_MECHANISM",
      `${record.proposal.algorithm} keys cannot be refreshed`,
    );
  }
  const commitments = new Map(
    [...dealt].map(([party, all]) => [party, all.map((one) => fromBase64url(one, "commitment"))]),
  );
  try {
    return proposedNumbers(refresh.next(key, [...commitments.values()]));
  } catch (cause) {
    const dealers = [...commitments.keys()];
    const wrong = dealers.filter((party) => {
      try {
        refresh.next(key, [commitments.get(party) ?? []]);
        return false;
      } catch {
        return true;
      }
    });
    // If only the combination is invalid, a dealer chose its commitments after seeing the others', which a NATS
    // server can reveal early.
    throw new WrongCommitments(record.dealing, wrong.length > 0 ? wrong : dealers, cause);
  }
}
