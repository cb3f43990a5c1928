/** @module Bounds a key's record over years of refreshes, under a flood of requests, and after its erasure. */
import { isStep, kindOf, type KeyEvent } from "../streams/wire/keys.js";
import { nodesWithShare, wasActivated, type DealingRecord } from "./dealing.js";
import { destroyedReason } from "./destruction.js";
import { mapDealings, newestDealing } from "./epochs.js";
import { dealingsOf, type Change, type KeyRecord } from "./key-record.js";

/** How many changes of each quota are kept, so that their late events are still recognised. */
const remembered = 16;

/**
 * Forgets old changes and dealings, but only after an event that requests or ends a change, and only changes of that kind. No
 * reader skips such an event, and release 0.2.0 forgets its refreshes at the same points.
 */
export function pruneRecord(before: KeyRecord, record: KeyRecord, event: KeyEvent): KeyRecord {
  if (
    record === before ||
    (!isStep(event, "request") && countOpenChanges(record) === countOpenChanges(before))
  )
    return record;
  const counts = new Map<string, number>();
  const changes: Change[] = [];
  for (const change of record.changes.toReversed()) {
    const quota = change.kind === kindOf(event) ? chooseQuota(change) : undefined;
    if (quota !== undefined) {
      const count = (counts.get(quota) ?? 0) + 1;
      counts.set(quota, count);
      if (count > remembered) continue;
    }
    changes.push(dropRoundData(change));
  }
  const after = { ...record, changes: changes.toReversed() };
  return after.others.filter((one) => isObsolete(after, one)).reduce(dropDealing, after);
}

function countOpenChanges({ changes }: KeyRecord): number {
  return changes.filter(({ end }) => end === undefined).length;
}

/**
 * The quota towards which the change counts. Undefined if it is never forgotten. A client displaces only its own redeal requests,
 * and never one that a holder or a custodian has approved.
 */
function chooseQuota(change: Change): string | undefined {
  const purpose = change.kind === "joint" ? change.purpose : change.kind;
  if (purpose === "refresh") return change.end === undefined ? undefined : "ended refreshes";
  if (change.kind !== "redeal") return undefined;
  const isApproved = change.approved.size + change.custodianApprovals.size > 0;
  if (isApproved) return undefined;
  // Release 0.3.0 skips some requests, so in a replay they must not displace one that the nodes have carried out.
  const { client } = change.request;
  return change.needsUpgrade ? `upgraded ${client}` : client;
}

function dropRoundData(change: Change): Change {
  const isSpent = "ready" in change && change.end !== undefined && change.ready.size > 0;
  return isSpent ? { ...change, ready: new Map(), dealt: new Map() } : change;
}

/** Whether all parties have erased a refreshed dealing, and no remembered request names it. */
function isObsolete(record: KeyRecord, dealing: DealingRecord): boolean {
  const { hash, kind, state, erased, parties } = dealing;
  const isOver = state === "retired" || state === "abandoned";
  if (kind !== "refresh" || !isOver || erased.size < parties.length) return false;
  const isNamed = record.changes.some(
    (one) => one.dealing === hash || (one.kind !== "generation" && one.request.proposal === hash),
  );
  return !isNamed && dealing !== newestDealing(record);
}

/**
 * Removes a dealing. Its successors inherit its base, because a node erases a share only for a dealing that descends from
 * it.
 */
function dropDealing(record: KeyRecord, { hash }: DealingRecord): KeyRecord {
  const { base } = record.others.find((one) => one.hash === hash) ?? {};
  const others = record.others.filter((one) => one.hash !== hash);
  return mapDealings({ ...record, others }, (one) => (one.base === hash ? { ...one, base } : one));
}

/**
 * Shrinks a destroyed key that nobody can revive or still holds. Its dealings stay, because a backup names its public
 * key, and a node whose disk is reverted must recognise its share. Its redeals stay as the record of its exposures,
 * and a change that the destruction cut short stays for its late events.
 */
export function shrinkIfErased(record: KeyRecord): KeyRecord {
  if (!isErasedKey(record)) return record;
  const changes = record.changes.filter(
    ({ kind, end }) => kind === "redeal" || end === destroyedReason,
  );
  return mapDealings({ ...record, changes, retentions: [] }, (one) => ({
    ...one,
    ready: new Map(),
    // A node checks the proofs of a dealing before it erases an earlier one.
    proofs: one.base === undefined ? new Map() : one.proofs,
  }));
}

export function isErasedKey(record: KeyRecord): boolean {
  return record.state === "destroyed" && dealingsOf(record).every(isErased);
}

/**
 * Whether no share of the dealing is left. Any party that has not reported its erasure can still accept, and so count
 * towards a revival.
 */
function isErased(dealing: DealingRecord): boolean {
  const { state, parties, erased, threshold } = dealing;
  const mayReturn = wasActivated(state) && parties.length - erased.size >= threshold;
  return !mayReturn && nodesWithShare(dealing).length === 0;
}
