/** @module Shares that come from a dealer process: each node's `ready` is answered with its encrypted share. */
import { describeSubject } from "../../keys/custodians/backup.js";
import { hasCode, HsmError } from "../../base/errors.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { oneLine } from "../../base/util/one-line.js";
import { clusterDigest } from "../../streams/wire/cluster-digest.js";
import { reportsOf } from "../../streams/channels/heartbeats.js";
import { streamNames } from "../../streams/wire/subjects.js";
import type { BackupWish } from "../api.js";
import type { Bus } from "../bus.js";
import type { DealingProcess } from "../dealer/dealing-process.js";
import { publishSigned } from "../keys/decisions.js";
import { shareSubject } from "../../streams/wire/share-message.js";
import { silentParties, type ShareSource } from "./driver.js";

/** The lifetime of a dealing: the enrollment time, plus half of it for the test signature. */
export function dealingMs(enrollmentMs: number): number {
  return enrollmentMs * 1.5;
}

/** `dealer` has dealt the key. A restarted node sends a new one-time key, and gets its share again. */
export function sharesFromDealer(
  bus: Bus,
  dealer: Pick<DealingProcess, "seal" | "backUp">,
  { enrollmentMs, backup }: { enrollmentMs: number; backup?: BackupWish | undefined },
  signal: AbortSignal,
): Required<Pick<ShareSource, "acceptMs" | "backup" | "distribute" | "explain">> {
  const answered = new Set<string>();
  return {
    acceptMs: enrollmentMs,
    backup: backup && {
      ...backup,
      createFile: (record, custodianSet) =>
        dealer.backUp(describeSubject(record), custodianSet, signal),
    },
    distribute: async (record) => {
      const { ready, accepted } = record.dealing;
      for (const { party, sealingKey } of ready.values()) {
        // With the party, so that a node that copies another's one-time key cannot suppress that node's share.
        const name = `${party} ${sealingKey}`;
        if (answered.has(name) || accepted.has(party)) continue;
        answered.add(name);
        await seal(bus, dealer, record, party, sealingKey, signal);
      }
    },
    explain: (record) => {
      const { parties, rejected } = record.dealing;
      const isPossible = parties.length - rejected.size >= record.proposal.minimum;
      return isPossible ? timeoutError(bus, record, enrollmentMs) : rejection(record);
    },
  };
}

async function seal(
  bus: Bus,
  dealer: Pick<DealingProcess, "seal">,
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
    if (!hasCode(error, "ERR_INVALID_MESSAGE")) throw error;
    bus.log.error(
      { event: "cannot-seal-to-a-node", key: keyId, node, error: error.message },
      "cannot encrypt a key share for a node",
    );
    return;
  }
  await publishSigned(bus, streamNames.deals, shareSubject("dealt", sealed), sealed);
}

/** By the node's own report. Undefined if none has arrived. */
function causeOfSilence(node: string, { cluster, connection }: Bus): string | undefined {
  const report = reportsOf(connection).get(node);
  if (report === undefined) return undefined;
  if (report.cluster !== clusterDigest(cluster)) {
    return `${node} uses a different cluster.toml than this client: copy the current file to the host that lacks it, and restart its node or daemon`;
  }
  const [fault] = report.findings;
  if (fault !== undefined) return `${node} reports: ${oneLine(fault.text)}`;
  return `${node} is running: see its log, and run thsm status`;
}

/** What is known of the nodes that are running but did not answer. */
export function causesOfSilence(bus: Bus, nodes: readonly string[]): string[] {
  return nodes
    .filter((node) => bus.health.isAlive(node))
    .flatMap((node) => causeOfSilence(node, bus) ?? []);
}

function timeoutError(bus: Bus, { dealing, proposal }: KeyRecord, enrollmentMs: number): HsmError {
  const { accepted, rejected, parties, kind } = dealing;
  const missing = parties.filter((_, index) => !accepted.has(index + 1));
  const causes = [
    ...[...rejected].map(([party, why]) => `${parties[party - 1]} rejected its share: ${why}`),
    ...causesOfSilence(bus, silentParties(dealing)),
  ];
  const remedy =
    causes.length === 0 ? "start them" : `${causes.join(". ")}. Repair or start those nodes`;
  // A redeal needs all of its nodes, so minimumAccepted does not apply. No setting goes below the threshold.
  const alternative =
    kind === "generation" && proposal.minimum > proposal.threshold
      ? `, or set minimumAccepted in client.toml below ${proposal.minimum}`
      : "";
  return new HsmError(
    "ERR_KEY_ABANDONED",
    `${missing.join(", ")} did not accept a share within ${enrollmentMs / 1000} s; ${remedy}${alternative}`,
  );
}

function rejection({ dealing: { rejected, parties } }: KeyRecord): HsmError {
  const reasons = [...rejected].map(([party, why]) => `${parties[party - 1]}: ${why}`);
  return new HsmError("ERR_KEY_ABANDONED", `nodes rejected their shares (${reasons.join("; ")})`);
}
