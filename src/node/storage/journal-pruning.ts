/**
 * @module Deletes old journal files that every archive has. An acknowledgement or a sequence number is only the word of
 * NATS. The proof is therefore a run of this node's hash chain that each auditor has signed, and that ends in this journal.
 */
import { rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
import type { Cluster } from "../../identity/cluster.js";
import { syncDirectory } from "../../identity/secret-file.js";
import type { Logger } from "../../log.js";
import { chainRunsOf } from "../../streams/wire/receipt-event.js";
import type { Receipts } from "../../streams/receipts.js";
import { dayMs } from "../../util/durations.js";
import { listSegments } from "../../streams/journal-segments.js";
import { allOf, type Journal } from "./journal.js";

export interface PruningOptions {
  readonly node: string;
  readonly cluster: Cluster;
  readonly journal: Journal;
  readonly directory: string;
  readonly days: number;
  readonly published: number;
  readonly receipts: Pick<Receipts, "of">;
  readonly log: Logger;
}

/** Deletes the oldest file first, so that a crash leaves no gap. The newest two stay, because a start reads them. */
export async function pruneJournal(options: PruningOptions): Promise<void> {
  const { node, cluster, journal, directory, days, published, receipts, log } = options;
  const files = await listSegments(directory);
  const proofs = (cluster.roster?.archiving ?? []).map((auditor) => {
    const { chains, time = "" } = receipts.of(auditor)?.event ?? {};
    const from = files[0]?.first ?? 0;
    const run = chainRunsOf({ chains }).findLast((one) => one.node === node && one.first <= from);
    return { auditor, last: run?.last ?? 0, hash: run?.hash, timeMs: Date.parse(time) };
  });
  const old: { path: string; last: number }[] = [];
  for (const [i, { path }] of files.slice(0, -2).entries()) {
    if (proofs.length === 0 || Date.now() - (await stat(path)).mtimeMs < days * dayMs) break;
    old.push({ path, last: (files[i + 1]?.first ?? Infinity) - 1 });
  }
  if (old.length === 0) return;
  const also = [...proofs, ...old].flatMap(({ last }) => last || []);
  const entries = new Map(
    (await allOf(journal, { from: () => Infinity, also })).map((entry) => [entry.n, entry]),
  );
  for (const { path, last } of old) {
    const lacking = proofs.find(
      (proof) => proof.last < last || entries.get(proof.last)?.message.hash !== proof.hash,
    );
    if (lacking !== undefined) {
      return log.warn(
        { event: "journal-file-kept", path, auditor: lacking.auditor },
        "no receipt of this auditor confirms an old journal file: see docs/operate/storage.md, “Delete old journal files”",
      );
    }
    // This node's clock may be ahead, so the auditors' clocks must agree.
    const dueMs = Date.parse(entries.get(last)?.time ?? "") + days * dayMs;
    if (last > published || !proofs.every(({ timeMs }) => timeMs >= dueMs)) return;
    await rm(path);
    await syncDirectory(dirname(path));
    log.info({ event: "journal-file-deleted", path }, "deleted an archived journal file");
  }
}
