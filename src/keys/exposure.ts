/** @module The occasions on which one machine held a whole private key, as far as THSM_KEY shows them. Pure. */
import { isBlank, wasActivated } from "./dealing.js";
import { isImportedProposal, toleratedCompromises } from "./group-key.js";
import {
  dealingsOf,
  dealingWith,
  redealsOf,
  type KeyRecord,
  type RedealRecord,
} from "./key-record.js";
import { findBase } from "./redeal.js";

/** An occasion on which a client's machine held the whole private key, or may have. */
export interface KeyExposure {
  /** A key that was restored as a new key starts as `dealt` or `imported`. */
  readonly kind: "dealt" | "imported" | "redealt" | "restored" | "rehearsed";
  readonly client: string;
  /** The time of the dealing, or else of the request, by that client's clock (RFC 3339). */
  readonly time: string;
  /** False if the operation did not finish, but the client may have received enough to reconstruct the key. */
  readonly isCertain: boolean;
}

/** The reason with which a client ends a successful rehearsal. Nothing else tells it from a restore. */
export const rehearsedReason = "it was a rehearsal: the backup opens the key";

/**
 * Each occasion on which a client had the whole key, or may have had it, in order of request. Custodians can also open a
 * backup without leaving a record.
 */
export function exposuresOf(record: KeyRecord): KeyExposure[] {
  return [
    ...findExposureAtOrigin(record),
    ...redealsOf(record).flatMap((one) => findExposureInRedeal(record, one)),
  ];
}

/** Any client can write `requires`, so only the protocol of the first dealing counts. */
function findExposureAtOrigin(record: KeyRecord): KeyExposure[] {
  const [{ protocol, proposal } = record.dealing] = dealingsOf(record);
  if (protocol === "joint" || isBlank(proposal)) return [];
  const kind = isImportedProposal(proposal) ? "imported" : "dealt";
  return [{ kind, client: proposal.client, time: proposal.time, isCertain: true }];
}

function findExposureInRedeal(record: KeyRecord, redeal: RedealRecord): KeyExposure[] {
  const { request, backup, released, custodianApprovals, end } = redeal;
  const dealing = dealingWith(record, redeal.dealing);
  const occasion = { client: request.client, time: (dealing?.proposal ?? request).time };
  const isCertain = wasActivated(dealing?.state);
  if (backup === undefined) {
    // Fewer than k shares reveal an ECDSA key. A resharing releases none.
    const isRevealed = released.size > toleratedCompromises(findBase(record, request).proposal);
    return isRevealed ? [{ kind: "redealt", ...occasion, isCertain }] : [];
  }
  // The client itself publishes the custodians' answers, so it may have more of them than the record shows.
  if (custodianApprovals.size === 0) return [];
  return end === rehearsedReason
    ? [{ kind: "rehearsed", ...occasion, isCertain: true }]
    : [{ kind: "restored", ...occasion, isCertain }];
}
