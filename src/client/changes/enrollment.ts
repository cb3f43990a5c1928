/**
 * @module Distributes the shares of a dealing: answers each node's `ready` with its encrypted share, until
 * enough nodes have accepted.
 */
import { HsmError } from "../../errors.js";
import type { DealingRecord } from "../../keys/dealing.js";
import { recordInDealing, type KeyRecord } from "../../keys/key-record.js";
import { oneLine } from "../../util/one-line.js";
import { clusterDigest } from "../../streams/cluster-digest.js";
import { parseFault } from "../../streams/faults.js";
import { reportsOf } from "../../streams/heartbeats.js";
import { isFirstScheme } from "../../streams/open.js";
import { shareSubject } from "../../streams/share-channel.js";
import { streamNames } from "../../streams/subjects.js";
import type { ReadyEvent } from "../../streams/key-event.js";
import type { KeygenProgress } from "../api.js";
import type { Bus } from "../bus.js";
import type { Dealer } from "../dealer/dealer.js";
import { publishSigned } from "../keys/decisions.js";

export interface EnrollmentContext {
  readonly bus: Bus;
  /** Hash of the dealing's proposal. */
  readonly dealing: string;
  readonly dealer: Pick<Dealer, "seal">;
  /** How many parties must accept. */
  readonly minimum: number;
  /** How long the parties have to accept. */
  readonly enrollmentMs: number;
}

/**
 * Returns the parties that accepted, ascending. A restarted node sends a new one-time key, and gets
 * its share again.
 * @throws HsmError `ERR_KEY_ABANDONED` when too few accept in time, `ERR_ABORTED`, `ERR_DEADLINE`,
 * and what publishing throws
 */
export async function sealAndAwait(
  context: EnrollmentContext,
  keyId: string,
  signal: AbortSignal,
  onProgress: (progress: KeygenProgress) => void,
): Promise<number[]> {
  const { bus, minimum, enrollmentMs, dealing } = context;
  const sealedTo = new Set<string>();
  const late = AbortSignal.timeout(enrollmentMs);
  const either = AbortSignal.any([signal, late]);
  for (;;) {
    let record: KeyRecord;
    try {
      record = await bus.keys.until(
        keyId,
        (key) => {
          const one = key && recordInDealing(key, dealing);
          return one !== undefined && needsAction(one, sealedTo, context) ? one : undefined;
        },
        either,
      );
    } catch (error) {
      const known = bus.keys.recordIn(keyId, dealing);
      if (!late.aborted || known === undefined) throw error;
      // A silent node counts as absent, even if it only lacks an upgrade. Otherwise one node could block every rollover.
      if (known.dealing.accepted.size >= minimum) return ascending(known.dealing.accepted);
      throw timeoutError(known, context);
    }
    const { accepted, ready, parties } = record.dealing;
    const total = parties.length;
    onProgress({ step: "ready", done: ready.size, total });
    for (const one of ready.values()) {
      const { party, sealingKey } = one;
      if (sealedTo.has(nameOf(one))) continue;
      sealedTo.add(nameOf(one));
      if (!accepted.has(party)) await seal(context, record, party, sealingKey, signal);
    }
    onProgress({ step: "accepted", done: accepted.size, total });
    if (isComplete(record, context)) return ascending(accepted);
  }
}

/** @throws HsmError `ERR_KEY_ABANDONED` if the dealing has ended, which another process may have caused */
export function requireProposed(record: KeyRecord | undefined): void {
  if (record === undefined || record.state === "proposed") return;
  throw new HsmError(
    "ERR_KEY_ABANDONED",
    `the key's state changed to ${record.state} while it was being dealt`,
  );
}

async function seal(
  { bus, dealer }: EnrollmentContext,
  { keyId, proposal, dealing }: KeyRecord,
  party: number,
  sealingKey: string,
  signal: AbortSignal,
): Promise<void> {
  const { client } = proposal;
  const { epoch, hash, parties } = dealing;
  const node = parties[party - 1] ?? "";
  const to = { key: keyId, epoch, client, node, party, proposal: hash, sealingKey };
  let sealed;
  try {
    sealed = await dealer.seal(to, signal);
  } catch (error) {
    // An invalid one-time key affects only its own node, which gets no share.
    if (!(error instanceof HsmError) || error.code !== "ERR_INVALID_MESSAGE") throw error;
    bus.log.error(
      { event: "cannot-seal-to-a-node", key: keyId, node, error: error.message },
      "cannot encrypt a key share for a node",
    );
    return;
  }
  await publishSigned(bus, streamNames.deals, shareSubject("dealt", sealed), sealed);
}

/** @throws HsmError `ERR_KEY_ABANDONED` when too many parties declined */
function needsAction(
  record: KeyRecord,
  sealedTo: ReadonlySet<string>,
  context: EnrollmentContext,
): boolean {
  requireProposed(record);
  const { parties, rejected, ready } = record.dealing;
  const possible = parties.length - rejected.size;
  if (possible < context.minimum) throw rejection(record);
  return (
    isComplete(record, context) || [...ready.values()].some((one) => !sealedTo.has(nameOf(one)))
  );
}

/** Includes the party, so that a node that copies another's one-time key cannot suppress that node's share. */
function nameOf({ party, sealingKey }: Pick<ReadyEvent, "party" | "sealingKey">): string {
  return `${party} ${sealingKey}`;
}

/** Whether every party has accepted or declined, or enough have accepted and the others are down. */
function isComplete(
  { dealing: { accepted, rejected, parties } }: KeyRecord,
  { minimum, bus }: EnrollmentContext,
): boolean {
  const open = silentParties({ accepted, rejected, parties });
  return (
    open.length === 0 || (accepted.size >= minimum && open.every((node) => bus.health.isGone(node)))
  );
}

function silentParties({
  accepted,
  rejected,
  parties,
}: Pick<DealingRecord, "accepted" | "rejected" | "parties">): string[] {
  return parties.filter((_, i) => !accepted.has(i + 1) && !rejected.has(i + 1));
}

/** Why a node that sends heartbeats but no reports may ignore a type of key that release 0.1.0 did not have. */
function oldRelease(node: string): string {
  return (
    `${node} sends no health reports, so it runs release 0.2.0 or earlier. Check that it has the current cluster.toml. ` +
    "Old nodes do not support every type and size of key: upgrade them first"
  );
}

/** By the node's own report. Undefined for a node that sends heartbeats but no reports. */
function causeOfSilence(node: string, { cluster, connection }: Bus): string | undefined {
  const report = reportsOf(connection).get(node);
  if (report === undefined) return undefined;
  if (report.cluster !== clusterDigest(cluster)) {
    return `${node} uses a different cluster.toml than this client: copy the current file to the host that lacks it, and restart its node or daemon`;
  }
  const [fault] = report.faults.map(parseFault);
  if (fault !== undefined) return `${node} reports: ${oneLine(fault.text)}`;
  return `${node} is running: see its log, and run thsm status`;
}

function ascending(parties: Iterable<number>): number[] {
  return [...parties].toSorted((a, b) => a - b);
}

function timeoutError(
  { dealing, proposal }: KeyRecord,
  { bus, minimum, enrollmentMs }: EnrollmentContext,
): HsmError {
  const { accepted, rejected, parties, kind } = dealing;
  const missing = parties.filter((_, index) => !accepted.has(index + 1));
  const causes = [
    ...[...rejected].map(([party, why]) => `${parties[party - 1]} rejected its share: ${why}`),
    ...silentParties(dealing)
      .filter((node) => bus.health.isAlive(node))
      .flatMap(
        (node) => causeOfSilence(node, bus) ?? (isFirstScheme(proposal) ? [] : oldRelease(node)),
      ),
  ];
  const remedy =
    causes.length === 0 ? "start them" : `${causes.join(". ")}. Repair or start those nodes`;
  // A redeal needs all of its nodes, so minimumAccepted does not apply.
  const alternative =
    kind === "generation" ? `, or set minimumAccepted in client.toml below ${minimum}` : "";
  return new HsmError(
    "ERR_KEY_ABANDONED",
    `${missing.join(", ")} did not accept a share within ${enrollmentMs / 1000} s; ${remedy}${alternative}`,
  );
}

function rejection({ dealing: { rejected, parties } }: KeyRecord): HsmError {
  const reasons = [...rejected].map(([party, why]) => `${parties[party - 1]}: ${why}`);
  return new HsmError("ERR_KEY_ABANDONED", `nodes rejected their shares (${reasons.join("; ")})`);
}
