/**
 * @module Narrows an audit log to the audited entries that a question needs, and all later ones. If anything about the
 * archive is in doubt, the question gets the whole log, whose audit reports the fault.
 */
import type { Entry } from "../../streams/access/read.js";
import { keptStreams, type KeptStream } from "../../streams/wire/subjects.js";
import { longestRequestMs } from "../checks/scope.js";
import type { Bookkeeper } from "../history/signed-line.js";
import {
  byStream,
  type EarlierAudit,
  type HistorySource,
  type Selection,
} from "../history/sources.js";
import type { Archive } from "./archive.js";
import { readLastAudit } from "./archive-audit.js";
import { readRecord } from "./audit-record.js";
import {
  overview,
  always,
  digestOf,
  readBlock,
  readIndex,
  rowsOf,
  tagOf,
  type Block,
  type Row,
} from "./part-index.js";

/** A block of some part. Where parts overlap, that with the lowest `rank` counts. */
type Place = Block & { readonly directory: string; readonly rank: number };
type Places = Record<KeptStream, Map<number, Place>>;

/** `whole` is the archive, or the archive and the streams that continue it. */
export async function narrowHistory(
  whole: HistorySource,
  archive: Archive,
  owner: Bookkeeper,
  selection: Selection,
): Promise<HistorySource | undefined> {
  const earlier = await readRecord(archive, owner);
  // A record that could not be replaced lacks the findings of the last audit.
  const last = await readLastAudit(archive.directory).catch(() => undefined);
  if (earlier === undefined || earlier.time !== last?.time) return undefined;
  if (!(await archive.isContinuedAfter(earlier))) return undefined;
  const later = (stream: KeptStream, from = 1): AsyncIterable<Entry> =>
    whole.entries(stream, Math.max(from, earlier.bounds[stream].last + 1));
  const { requests = [], session, keys = [] } = selection;
  const wanted = new Set([always, ...requests, ...keys, session ?? always]);
  if (selection.allKeys === true) wanted.add(overview);
  // The later entries can only be checked with the requests, sessions and keys to which they refer.
  for (const stream of keptStreams)
    for await (const entry of later(stream))
      for (const { needs } of rowsOf(stream, entry, new Map()))
        for (const id of needs) wanted.add(id);
  const places = await locate(archive, owner, earlier, wanted, matcherOf(selection));
  if (places === undefined) return undefined;
  for (const place of new Set(keptStreams.flatMap((stream) => [...places[stream].values()])))
    if ((await digestOf(place.directory, place).catch(() => "")) !== place.sha256) return undefined;
  return {
    ...whole,
    earlier,
    async *entries(stream, from = 1) {
      yield* readPlaces([...places[stream]].filter(([seq]) => seq >= from));
      yield* later(stream, from);
    },
    damage: () => Promise.resolve([]),
    checkpoints: () => archive.checkpointsAfter(earlier.segment),
  };
}

/** Whether a row may be about a request that the question selects by other means than its id. */
function matcherOf(selection: Selection): (row: Row) => boolean {
  const { requests, signatures = [], keys, session, client } = selection;
  const { sinceMs = -Infinity, untilMs = Infinity } = selection;
  const wantedTags = signatures.map(tagOf);
  if (requests !== undefined)
    return ({ tags = "" }) => wantedTags.some((one) => tags.includes(one));
  return ({ times, needs, ...row }) =>
    times !== undefined &&
    times[1] + longestRequestMs >= sinceMs &&
    times[0] - longestRequestMs <= untilMs &&
    (keys?.some((key) => needs.includes(key)) ?? true) &&
    (session === undefined || needs.includes(session)) &&
    (client ?? row.client) === row.client;
}

/** Finds the rows that match or are wanted, and those that they need. Undefined if a part has no valid index. */
async function locate(
  archive: Archive,
  owner: Bookkeeper,
  { segment, bounds }: EarlierAudit,
  wanted: Set<string>,
  matches: (row: Row) => boolean,
): Promise<Places | undefined> {
  const places = byStream(() => new Map<number, Place>());
  const ranges = byStream(
    (stream) => new Map(archive.ranges(stream).map((one, rank) => [one.part, { ...one, rank }])),
  );
  // Newest first, because a row mostly needs older ones. A part is searched again if more ids are wanted than then.
  const searched = new Map(
    archive
      .partsUpTo(segment)
      .toReversed()
      .map((part) => [part, 0]),
  );
  while (searched.values().some((size) => size < wanted.size)) {
    for (const [part, size] of searched) {
      if (size === wanted.size) continue;
      const index = await readIndex(archive.directory, part, owner);
      if (index === undefined) return undefined;
      const blocks = index.blocks.map((block): Place => ({
        ...block,
        directory: part.directory,
        rank: ranges[block.stream].get(part)?.rank ?? 0,
      }));
      const isUnsettled = ([block, seq]: Row["entries"][number]): boolean =>
        seq > bounds[blocks[block]?.stream ?? "THSM_KEY"].settled;
      while ((searched.get(part) ?? 0) < wanted.size) {
        searched.set(part, wanted.size);
        for (const row of index.rows) {
          if (!(
            row.names.some((id) => wanted.has(id)) ||
            matches(row) ||
            row.entries.some(isUnsettled)
          ))
            continue;
          for (const id of row.needs) wanted.add(id);
          for (const [block, seq] of row.entries) {
            const place = blocks[block];
            if (place === undefined) return undefined;
            const { stream, rank } = place;
            const last = Math.min(ranges[stream].get(part)?.last ?? 0, bounds[stream].last);
            if (seq <= last && rank <= (places[stream].get(seq)?.rank ?? Infinity))
              places[stream].set(seq, place);
          }
        }
      }
    }
  }
  return places;
}

async function* readPlaces(places: [seq: number, Place][]): AsyncGenerator<Entry> {
  places.sort(([one], [other]) => one - other);
  const seqs = new Set<number>();
  for (const [i, [seq, place]] of places.entries()) {
    seqs.add(seq);
    if (places[i + 1]?.[1] === place) continue;
    yield* readBlock(place.directory, place, seqs);
    seqs.clear();
  }
}
