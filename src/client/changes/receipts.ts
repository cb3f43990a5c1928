/** @module Finds the old shares that remain after a redeal or refresh, and waits for their erasure. */
import { needsResharing, nodesWithShare, type DealingRecord } from "../../keys/dealing.js";
import { toleratedCompromises } from "../../keys/group-key.js";
import { findRetention } from "../../keys/destruction.js";
import { dealingWith, type KeyRecord } from "../../keys/key-record.js";
import {
  hasProofs,
  hasBindingBase,
  replacesWithoutProofs,
  unconfirmedNodes,
} from "../../keys/settlement.js";
import { reportsOf } from "../../streams/channels/heartbeats.js";
import type { OpenReceipts } from "../api.js";
import type { Bus } from "../bus.js";
import { waitForEach } from "./waiting.js";

/**
 * Nodes erase as soon as all holders have proved their new shares and the old ones are no longer requested.
 */
const longestMs = 20_000;

type Sources = Pick<Bus, "keys" | "connection">;

export function openReceipts(bus: Sources, keyId: string): OpenReceipts {
  const unrecorded = [...reportsOf(bus.connection)].flatMap(([node, report]) =>
    report.unrecorded.includes(keyId) ? node : [],
  );
  return receiptsOf(bus.keys.record(keyId), unrecorded.toSorted());
}

/** `unrecorded`: the nodes that report a share without a record. A node that only a lost dealing names owes no receipt. */
export function receiptsOf(
  record: KeyRecord | undefined,
  unrecorded: readonly string[],
): OpenReceipts {
  if (record?.state !== "active") return { pending: [], unconfirmed: [] };
  const pending = [...new Set(record.others.flatMap((dealing) => nodesWithShare(dealing)))];
  const lost = [...new Set(record.others.flatMap(lostWithShare))];
  const unconfirmed = pending.length + lost.length === 0 ? [] : unconfirmedNodes(record.dealing);
  const retaining = [...new Set(record.others.flatMap((one) => retainingNodes(record, one)))];
  const isUnproven =
    pending.length + lost.length > 0 &&
    record.others.some((one) => replacesWithoutProofs(record.dealing, one));
  const extras = { ...(retaining.length > 0 && { retaining }), ...(isUnproven && { isUnproven }) };
  const open = { pending, unconfirmed, ...extras, ...(unrecorded.length > 0 && { unrecorded }) };
  if (lost.length === 0) return open;
  const canLostReconstruct = record.others.some(
    (dealing) => lostWithShare(dealing).length > toleratedCompromises(dealing.proposal),
  );
  return { ...open, lost, canLostReconstruct };
}

/** The nodes that have reported that they keep a replaced share indefinitely. */
function retainingNodes(record: KeyRecord, dealing: DealingRecord): string[] {
  return nodesWithShare(dealing).filter((node) => {
    const retention = findRetention(record, node, dealing.hash);
    if (retention === undefined || retention.seconds !== undefined) return false;
    const mayEraseRestored = !retention.isClosed && !record.isUndestroyable && !record.wasGuarded;
    return !isProvedLater(record, dealing, mayEraseRestored);
  });
}

/** A node reports only once that it keeps a share. Later proofs outdate a report whose cause was the lack of proofs. */
function isProvedLater(record: KeyRecord, kept: DealingRecord, mayEraseRestored: boolean): boolean {
  let next = hasProofs(record.dealing) ? record.dealing : undefined;
  while (next !== undefined) {
    if (next.isRestored && !mayEraseRestored) return false;
    if (next.base === kept.hash)
      return !needsResharing(next) && hasBindingBase(record.dealing, kept);
    next = dealingWith(record, next.base ?? "");
  }
  return false;
}

/** Nobody waits for a lost node to erase its share, but its disk may still exist. */
function lostWithShare(dealing: DealingRecord): string[] {
  return nodesWithShare({ ...dealing, lost: [] }).filter((node) => dealing.lost.includes(node));
}

/** Waits until the old shares are erased or kept, or the time is up, and adds the open receipts to each result. */
export async function awaitReceipts<
  T extends { readonly keyId: string; readonly failure?: string },
>(bus: Sources, results: readonly T[], signal: AbortSignal): Promise<(T & OpenReceipts)[]> {
  // Called after every event, so it verifies no proof.
  const isOpen = ({ keyId, failure }: T): boolean => {
    const record = bus.keys.record(keyId);
    if (failure !== undefined || record?.state !== "active") return false;
    // An earlier dealing stays active until all new shares are confirmed, even if all its holders are lost.
    return record.others.some(
      (one) =>
        one.state === "active" || nodesWithShare(one).length > retainingNodes(record, one).length,
    );
  };
  try {
    await waitForEach(bus, results, (one) => !isOpen(one), signal, longestMs);
  } catch (error) {
    // The new shares are already active, so a cancellation ends only the wait.
    if (!signal.aborted) throw error;
  }
  return results.map((one) => ({ ...one, ...openReceipts(bus, one.keyId) }));
}
