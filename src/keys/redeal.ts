/** @module Who authorises a redeal: the holders' administrators approve it, or, in a restore, the custodians do. */
import { custodianApprovalBytes, hasSigned } from "../identity/custodian.js";
import { isValidThreshold } from "../base/util/threshold.js";
import { requestLifetimeMs } from "../identity/approvals.js";
import { custodianSetFault, isFinished, namedCustodianSet } from "./backups.js";
import {
  holderNames,
  neverHolders,
  nodesWithShare,
  wasActivated,
  type DealingRecord,
} from "./dealing.js";
import { updateChange } from "./epochs.js";
import { sharingNodes } from "./guard-record.js";
import {
  dealingWith,
  type CustodianSet,
  type KeyRecord,
  type Members,
  type EventOutcome,
  type RedealRecord,
  type RedealRequest,
  type Support,
} from "./key-record.js";
import { conflict, unauthorised } from "./refusal.js";
import { findFalselyConfirmed } from "./settlement.js";
import { survivorsFault } from "./survivors.js";

/** The dealing that a request starts from, whose holders must approve. */
export function findBase(record: KeyRecord, { proposal }: RedealRequest): DealingRecord {
  return dealingWith(record, proposal) ?? record.dealing;
}

/**
 * The holders whose administrators are asked to approve. Nodes declared lost are excluded: otherwise an
 * attacker with a stolen node could keep its share valid by vetoing every redeal.
 */
export function askedHolders(record: KeyRecord, request: RedealRequest): string[] {
  const { lost = [] } = request;
  return holderNames(findBase(record, request)).filter((node) => !lost.includes(node));
}

/** The holders that the request gives a new share although they prove no present one. */
export function repairedHolders(base: DealingRecord, absent: readonly string[] = []): string[] {
  return absent.filter((node) => !neverHolders(base).includes(node));
}

/** The longest lifetime of a redeal request, so that an approval does not stay usable indefinitely. */
export const maxRedealLifetimeMs: number = requestLifetimeMs;

/** Whether the request can no longer be approved at time `now`. */
export function isExpired({ request }: Pick<RedealRecord, "request">, now: number): boolean {
  return now >= Date.parse(request.expires);
}

export function openRedeal(
  members: Members,
  before: KeyRecord,
  base: DealingRecord,
  start: Pick<RedealRecord, "hash" | "request" | "dealing" | "end">,
): EventOutcome {
  const { dealing, backups, changes } = before;
  const { threshold, parties, identities, lost = [] } = start.request;
  const unknown = parties.find((node) => members.find("node", node) === undefined);
  if (unknown !== undefined) return conflict(`the cluster has no node ${unknown}`);
  const isSharing = parties.length >= 2 && isValidThreshold(threshold, parties.length);
  if (!isSharing || identities.length !== parties.length) {
    return conflict("its threshold, parties and identities are inconsistent");
  }
  const present = [...base.parties, ...dealing.parties];
  const { restores, custodians, clients, survivors } = readRequestOptions(start.request);
  // No holder approves a restore, so a forged one must not hide a former holder from later guards.
  const sharing = restores === undefined ? [...present, ...sharingNodes(before)] : present;
  const other = lost.find((node) => !sharing.includes(node) || parties.includes(node));
  if (other !== undefined) {
    return conflict(`${other} cannot be declared lost: it holds no share, or is a new holder`);
  }
  const fault = custodians && custodianSetFault(custodians);
  if (fault !== undefined) return conflict(fault);
  const changesClientsOrCustodians = custodians !== undefined || clients !== undefined;
  // A backup whose dealing was never activated may be unapproved, or forged by a client.
  const backup = backups.find((one) => one.hash === restores && isFinished(before, one));
  if (restores !== undefined && (backup === undefined || changesClientsOrCustodians)) {
    return conflict("it restores from an unknown backup, or changes the custodians or clients too");
  }
  if (survivors !== undefined && base === dealing) {
    const reason =
      changesClientsOrCustodians || threshold !== base.threshold
        ? "survivors cannot change the threshold, the clients or the custodians"
        : survivorsFault(base, survivors, lost);
    if (reason !== undefined) return conflict(reason);
  }
  const usual = countRequiredApprovals(base, dealing, threshold, changesClientsOrCustodians);
  const mayBeEarlier = backup === undefined && survivors === undefined;
  const redeal: RedealRecord = {
    ...start,
    kind: "redeal",
    backup,
    needed: backup === undefined ? (survivors?.length ?? usual) : 0,
    needsUpgrade: survivors !== undefined || lost.some((node) => !present.includes(node)),
    seen: new Set(),
    approved: new Set(),
    released: new Set(),
    custodianApprovals: new Set(),
    end: mayBeEarlier && canRedealFromEarlier(before, base, lost) ? undefined : start.end,
  };
  return { ...before, changes: [...changes, redeal] };
}

/** Whether an earlier dealing may be the base of a redeal: without the lost nodes it has a quorum, and the present one has none. */
export function canRedealFromEarlier(
  { dealing }: KeyRecord,
  earlier: DealingRecord,
  lost: readonly string[],
): boolean {
  // Proofs are slow to verify, so a replay of ordinary requests must not get that far.
  if (earlier === dealing || !isUsable(earlier, lost)) return false;
  return !isUsable(dealing, [...lost, ...findFalselyConfirmed(dealing)]);
}

/** Whether a dealing has signed, and has a quorum without these nodes. Its own `lost` does not count: a restore sets it without approval. */
export function isUsable(dealing: DealingRecord, lost: readonly string[]): boolean {
  return (
    wasActivated(dealing.state) && nodesWithShare({ ...dealing, lost }).length >= dealing.threshold
  );
}

/**
 * How many holders of `base` must approve. That is never less than the present threshold: fewer nodes than that may be
 * compromised, and they may be a quorum of an earlier dealing.
 */
export function countRequiredApprovals(
  base: DealingRecord,
  present: DealingRecord,
  threshold: number,
  changesClientsOrCustodians: boolean,
): number {
  const least = Math.max(base.threshold, present.threshold);
  return threshold < least || changesClientsOrCustodians
    ? Math.max(least, base.holders.length)
    : least;
}

interface RequestOptions {
  /** SHA-256 of the backup to restore from. */
  readonly restores?: string | undefined;
  /** The custodians of a new backup. */
  readonly custodians?: CustodianSet | undefined;
  /** The clients that may sign afterwards, if they change. */
  readonly clients?: string[] | undefined;
  readonly absent?: string[] | undefined;
  readonly survivors?: string[] | undefined;
}

export function readRequestOptions(request: RedealRequest): RequestOptions {
  if (request.type === "redeal-proposed") return {};
  const restores = request.type === "redeal-wished" ? request.restores : undefined;
  const { absent, survivors } = request.type === "reshare-proposed" ? request : {};
  const { clients } = request;
  return { restores, clients, custodians: namedCustodianSet(request), absent, survivors };
}

export function supportRedeal(
  before: KeyRecord,
  redeal: RedealRecord,
  event: Support,
): EventOutcome {
  const { hash, request, backup, needed, approved, end } = redeal;
  const adding = (set: "seen" | "approved" | "released" | "custodianApprovals", name: string) =>
    updateChange(before, { ...redeal, [set]: new Set(redeal[set]).add(name) });
  // A late event was in flight. It has no effect, and is not misbehaviour.
  const isLate = end !== undefined || isExpired(redeal, Date.parse(event.time));
  if (event.type === "redeal-vouched") {
    if (event.client !== request.client) {
      return unauthorised(`only ${request.client}, which requested the restore, may publish this`);
    }
    const custodian = backup?.custodians.find(({ key }) => key === event.custodian);
    if (custodian === undefined) return conflict("it names no custodian of the backup");
    if (!hasSigned(custodian, custodianApprovalBytes(hash), event.signature)) {
      return conflict(`${custodian.name} has not signed this`);
    }
    return isLate ? before : adding("custodianApprovals", custodian.key);
  }
  if ("client" in event) return end === undefined ? adding("seen", event.client) : before;
  const { node, type } = event;
  const isAsked = askedHolders(before, request).includes(node);
  const isJoining = type === "redeal-seen" && request.parties.includes(node);
  if (!isAsked && !isJoining) return unauthorised(`${node} has no share of this key`);
  if (isLate) return before;
  if (type === "redeal-seen") return adding("seen", node);
  // The custodians could open the backup without the nodes, so nodes have no vote.
  if (backup !== undefined) return conflict("a restore is approved by custodians, not by nodes");
  if (type === "redeal-vetoed") {
    return updateChange(before, { ...redeal, end: `the administrator of ${node} refused it` });
  }
  if (type === "redeal-approved") return adding("approved", node);
  if (request.type === "reshare-proposed") return conflict("a resharing releases no share");
  if (approved.has(node) && approved.size >= needed) return adding("released", node);
  return conflict("the node released its share before enough holders had approved");
}
