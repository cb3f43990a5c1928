/**
 * @module Deletes old journal files that every archive has. An acknowledgement or a sequence number is only the word of
 * NATS. The proof is therefore a run of this node's hash chain that each auditor has signed, and that ends in this journal.
 */
import { rm, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Cluster } from "../../identity/cluster.js";
import { syncDirectory } from "../../identity/secret-file.js";
import type { Logger } from "../../base/log.js";
import { chainRunsOf, type ChainRun } from "../../streams/wire/receipt-event.js";
import type { Receipts } from "../../streams/topics/receipts.js";
import { dayMs } from "../../base/util/durations.js";
import {
  listSegments,
  unconfirmedPrefix,
  type Segment,
} from "../../streams/files/journal-segments.js";
import { allOf, setAside, type Journal } from "./journal.js";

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

/**
 * Deletes the oldest file first, so that a crash leaves no gap. The newest two stay, because a start reads them. A file
 * without proof is never deleted: it moves to a folder once a later file can be deleted.
 */
export async function pruneJournal(options: PruningOptions): Promise<void> {
  const { node, cluster, journal, directory, days, published, receipts, log } = options;
  const files = await listSegments(directory);
  const proofs = (cluster.roster?.archiving ?? []).map((auditor) => {
    const { chains, time = "" } = receipts.of(auditor)?.event ?? {};
    const runs = chainRunsOf({ chains }).filter((one) => one.node === node);
    return { auditor, runs, timeMs: Date.parse(time) };
  });
  const old: (Segment & { readonly last: number; readonly mtimeMs: number })[] = [];
  for (const [i, file] of files.slice(0, -2).entries()) {
    const { mtimeMs } = await stat(file.path);
    if (proofs.length === 0 || (Date.now() - mtimeMs < days * dayMs && !isFuture(mtimeMs))) break;
    old.push({ ...file, last: (files[i + 1]?.first ?? Infinity) - 1, mtimeMs });
  }
  if (old.length === 0) return;
  // Only files that all receipts cover are read, so an absent auditor costs nothing.
  const also = old.flatMap((file) => {
    const ends = proofs.flatMap(({ runs }) => runAround(file, runs)?.last ?? []);
    return ends.length === proofs.length ? [file.last, ...ends] : [];
  });
  const read = await allOf(journal, { from: () => Infinity, also: [...new Set(also)] });
  const entries = new Map(read.map((entry) => [entry.n, entry]));
  const kept: (Segment & { readonly auditor: string | undefined })[] = [];
  for (const file of old) {
    const { path, last } = file;
    const lacking =
      proofs.find(({ runs }) => runAround(file, runs) === undefined) ??
      proofs.find(({ runs }) => {
        const { last: end = 0, hash = "" } = runAround(file, runs) ?? {};
        // Reading ends at damage, so nothing links an earlier file to the run's end.
        return !entries.has(last) || entries.get(end)?.message.hash !== hash;
      });
    const endMs = Date.parse(entries.get(last)?.time ?? "");
    if (lacking !== undefined || isFuture(file.mtimeMs) || isFuture(endMs)) {
      kept.push({ ...file, auditor: lacking?.auditor });
      continue;
    }
    // This node's clock may be ahead, so the auditors' clocks must agree.
    const dueMs = endMs + days * dayMs;
    if (last > published || !proofs.every(({ timeMs }) => timeMs >= dueMs)) break;
    if (kept[0] !== undefined) {
      const folder = join(directory, `${unconfirmedPrefix}${Date.now()}-${kept[0].first}`);
      await setAside(kept.splice(0), folder);
      log.warn(
        { event: "journal-files-set-aside", path: folder },
        "moved old journal files that an archive lacks to a folder, where they stay",
      );
    }
    await rm(path);
    await syncDirectory(directory);
    log.info({ event: "journal-file-deleted", path }, "deleted an archived journal file");
  }
  for (const { path, auditor } of kept.filter((one) => one.auditor !== undefined).slice(0, 1)) {
    log.warn(
      { event: "journal-file-kept", path, auditor },
      "no receipt of this auditor confirms an old journal file: see docs/operate/storage.md, “Delete old journal files”",
    );
  }
}

/** A file that was written under a wrong clock has no known age, and must not hold back the later ones. */
function isFuture(timeMs: number): boolean {
  return timeMs > Date.now() + dayMs;
}

function runAround(
  { first, last }: Pick<ChainRun, "first" | "last">,
  runs: readonly ChainRun[],
): ChainRun | undefined {
  return runs.findLast((run) => run.first <= first && last <= run.last);
}
