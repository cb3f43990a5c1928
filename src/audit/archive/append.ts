/**
 * @module Adds a segment or an earlier export to an archive. Each is written to `partial`, synced, read back and then
 * renamed, so a crash leaves it complete or absent. The caller holds the archive's lock.
 */
import { createReadStream, existsSync } from "node:fs";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import type { NatsConnection } from "nats";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { syncDirectory } from "../../identity/secret-file.js";
import { signClusterEvent } from "../../streams/wire/cluster-events.js";
import { chainStart } from "../../streams/wire/envelope.js";
import type { Entry, StreamReader } from "../../streams/access/read.js";
import {
  divergedStream,
  entryHash,
  rangeOf,
  type Receipts,
} from "../../streams/topics/receipts.js";
import { keptStreams, type KeptStream } from "../../streams/wire/subjects.js";
import type { VerifyProgress } from "../checks/audit-items.js";
import { evictionsAfter, lastEvicted } from "../history/evictions.js";
import { manifestDigest, writeHistory } from "../history/export.js";
import { exportedHistory, fileOf } from "../history/ndjson.js";
import { byStream, liveHistory, type HistorySource } from "../history/sources.js";
import { unlessOvertaken } from "../history/overtaken.js";
import { createWriteStream, mkdir, rename, rm } from "../../base/process/files.js";
import { importPrefix, type Archive } from "./archive.js";
import { chainsFor } from "./node-chains.js";
import { checkpointFor } from "./receipt-checkpoint.js";
import { boundsDigest, segmentName, writeReceipt } from "./segment.js";

/** An archiving auditor during one run. */
export interface Archiver {
  /** The last segment of the latest audit, if that found no damage. */
  readonly intactUpTo?: number | undefined;
  readonly auditor: string;
  readonly key: IdentityKey;
  readonly cluster: Cluster;
  readonly connection: NatsConnection;
  readonly reader: StreamReader;
  readonly receipts: Receipts;
  readonly archive: Archive;
  readonly confirmJournals?: boolean | undefined;
}

/** Whether the streams lack an entry that the newest segment ends with. */
export async function hasDiverged({ archive, reader }: Archiver): Promise<boolean> {
  const newest = archive.segments.at(-1);
  return newest !== undefined && (await divergedStream(reader, newest.receipt)) !== undefined;
}

/** Exports the entries that the streams have and the archive lacks, including those of damaged segments. */
export async function appendSegment(
  archiver: Archiver,
  diverged: boolean,
  onProgress: (at: VerifyProgress) => void,
): Promise<void> {
  const { auditor, key, cluster, receipts, archive } = archiver;
  const partial = await clearPartial(archive.directory);
  await writeHistory(await newEntries(archiver, diverged), partial, { compress: true, onProgress });
  if (!diverged && (await hasDiverged(archiver))) {
    throw new HsmError(
      "ERR_CONFLICT",
      "the streams were replaced during the export: repeat the command",
    );
  }
  const written = exportedHistory(partial);
  const streams: string[] = [];
  for (const stream of keptStreams) streams.push(await rangeLine(archive, written, stream));
  const before = archive.segments.at(-1);
  const continued = diverged ? undefined : before;
  const earlier = [...(continued ? [continued.receipt] : []), ...receipts.newest];
  // The signatures on one checkpoint may be spread over two segments.
  const from = (continued?.bounds ?? (await written.bounds())).THSM_AUDIT.first;
  const { checkpoint = "", subtrees = [] } =
    (await checkpointFor(followedBy(archive.source, written), cluster, from, earlier)) ??
    continued?.receipt ??
    {};
  const stored = receipts.of(auditor);
  const segment = Math.max(archive.highest, stored?.event.segment ?? 0) + 1;
  const previous =
    before?.receipt.segment === segment - 1
      ? before
      : stored?.event.segment === segment - 1
        ? stored
        : undefined;
  const receipt = signClusterEvent(key, {
    type: "archived",
    auditor,
    segment,
    previous: previous?.message.hash ?? chainStart,
    roster: cluster.roster?.hash ?? chainStart,
    manifest: await manifestDigest(partial),
    bounds: await boundsDigest(partial),
    streams,
    diverged,
    checkpoint,
    subtrees,
    chains: archiver.confirmJournals ? await chainsFor(archive, written, cluster) : undefined,
  });
  await writeReceipt(partial, receipt);
  await commit(archive.directory, segmentName(segment));
  await archive.add(segment, cluster);
}

/** Copies an export into the archive, unless it is there already. */
export async function importExport(directory: string, exported: string): Promise<void> {
  const manifest = await manifestDigest(exported);
  if (existsSync(join(directory, importPrefix + manifest))) return;
  const partial = await clearPartial(directory);
  await copyExport(exported, partial);
  if ((await manifestDigest(partial)) !== manifest) {
    throw new HsmError(
      "ERR_AUDIT_MISMATCH",
      `${exported} changed while it was copied: repeat the command`,
    );
  }
  await commit(directory, importPrefix + manifest);
}

async function copyExport(from: string, to: string): Promise<void> {
  await exportedHistory(from).bounds();
  await mkdir(to);
  const files = keptStreams.map(
    (stream) => `${stream}.ndjson${existsSync(fileOf(from, stream)) ? "" : ".gz"}`,
  );
  for (const name of ["bounds.json", "manifest.json", ...files]) {
    await pipeline(
      createReadStream(join(from, name)),
      createWriteStream(join(to, name), { flush: true }),
    );
  }
  await syncDirectory(to);
}

async function newEntries(
  { archive, connection, reader, intactUpTo }: Archiver,
  diverged: boolean,
): Promise<HistorySource> {
  const live = liveHistory(connection, true);
  const ends = await live.bounds();
  const bounds = byStream((stream) => ({ ...ends[stream] }));
  const before = archive.segments.at(-1)?.receipt;
  // THSM_KEY comes last, because the others may reveal damage.
  for (const stream of diverged ? [] : keptStreams.toReversed()) {
    const { first, last } = ends[stream];
    // A segment that ends earlier than its predecessor would hide that one's last entries.
    if (before !== undefined && last < rangeOf(before, stream).last) {
      const text = `NATS reports an outdated end of ${stream}: repeat the command`;
      throw new HsmError("ERR_CONFLICT", text);
    }
    // Every segment has a part of THSM_KEY. That stream keeps its entries, so the weekly audit finds damage in time.
    const trusted = stream === "THSM_KEY" && archive.faults === 0 ? intactUpTo : 0;
    // The receipt names each stream's last entry, so the segment has it even if it is not new.
    bounds[stream].first = Math.max(
      first,
      Math.min(last, await archive.firstLacking(stream, first, trusted)),
    );
  }
  const archived = diverged ? undefined : await archive.source.bounds();
  const source: HistorySource = {
    bounds: () => Promise.resolve(bounds),
    evictions: () => evictionsAfter(archived, live.evictions?.()),
    entries: (stream, from = 1) => live.entries(stream, Math.max(from, bounds[stream].first)),
  };
  return unlessOvertaken(source, { ...live, bounds: () => source.bounds() }, reader);
}

/** Parses every line, so that a receipt covers only what can be read from the disk. */
async function rangeLine(
  archive: Archive,
  written: HistorySource,
  stream: KeptStream,
): Promise<string> {
  const { first } = (await written.bounds())[stream];
  let last: Entry | undefined;
  for await (const entry of written.entries(stream)) last = entry;
  const evicted = lastEvicted(stream, written.evictions?.());
  const start = archive.startOfRun(stream, Math.max(first, evicted + 1));
  return [stream, start, Math.max(last?.seq ?? 0, evicted), entryHash(last)].join(" ");
}

function followedBy(older: HistorySource, newer: HistorySource): HistorySource {
  return {
    ...newer,
    async *entries(stream, from = 1) {
      const { first } = (await newer.bounds())[stream];
      for await (const entry of from < first ? older.entries(stream, from) : []) {
        if (entry.seq >= first) break;
        yield entry;
      }
      yield* newer.entries(stream, from);
    },
  };
}

async function clearPartial(directory: string): Promise<string> {
  const partial = join(directory, "partial");
  await rm(partial, { recursive: true, force: true });
  return partial;
}

async function commit(directory: string, name: string): Promise<void> {
  await rename(join(directory, "partial"), join(directory, name));
  await syncDirectory(directory);
}
