/**
 * @module The interface for reading an audit log, and its implementation for live streams. `ndjson.ts` reads
 * exports.
 */
import type { NatsConnection } from "nats";
import { openManager } from "../../streams/access/manager.js";
import { evicts, rotatedStreams } from "../../streams/layout/eviction.js";
import { StreamReader, type Entry } from "../../streams/access/read.js";
import type { Archived } from "../../streams/wire/receipt-event.js";
import {
  keptStreams,
  allAudit,
  allKeys,
  allRequests,
  allShares,
  streamNames,
  type KeptStream,
} from "../../streams/wire/subjects.js";
import type { Acknowledgement } from "../checks/acknowledged.js";
import type { ChainHead, Reliance } from "../checks/audit-items.js";
import type { AuditScope } from "../checks/scope.js";
import type { FindingFacts } from "../checks/findings.js";
import type { Eviction } from "./evictions.js";
import { replayEvicting, type Evicted } from "./replay-evicting.js";
import { unlessRefused } from "../../base/errors.js";
import type { StoredMessage } from "../../streams/wire/envelope.js";

/** One value for each kept stream. */
export function byStream<T>(of: (stream: KeptStream) => T): Record<KeptStream, T> {
  return {
    THSM_KEY: of("THSM_KEY"),
    THSM_REQ: of("THSM_REQ"),
    THSM_SHARE: of("THSM_SHARE"),
    THSM_AUDIT: of("THSM_AUDIT"),
  };
}

/** What `read` makes of the entry's message. Undefined if the entry is junk, or `read` refuses it. */
export function readIn<T>(entry: Entry, read: (message: StoredMessage) => T): T | undefined {
  return "message" in entry ? unlessRefused(() => read(entry.message)) : undefined;
}

/** The range of a stream that an audit reads. All three values come from the server, and are untrusted. */
export interface StreamBounds {
  readonly first: number;
  /**
   * Everything that a message up to here depends on was stored before the audit read `last` of the other
   * streams. For later messages, a dependency may still be in flight (see `recent.ts`).
   */
  readonly settled: number;
  readonly last: number;
}

export type HistoryBounds = Readonly<Record<KeptStream, StreamBounds>>;

/** The total that a progress report counts towards. */
export function totalEntries(bounds: HistoryBounds): number {
  return keptStreams.reduce((sum, stream) => sum + bounds[stream].last, 0);
}

/** A recorded history. */
export interface HistorySource {
  /** Whether these are the live streams, where a message that was in flight minutes ago must have arrived. */
  readonly isLive?: boolean;
  /** What `entries` will yield; the same on every call. */
  bounds(): Promise<HistoryBounds>;
  /** The stream's entries in order of storage, from number `from` on, unverified. Missing ones are left out. */
  entries(stream: KeptStream, from?: number): AsyncIterable<Entry>;
  /** Call this after `bounds`. For live streams, the answer grows while `entries` is overtaken. */
  evictions?(): readonly Eviction[];
  /** Differences between a copy and its manifest. No other check detects changes to unsigned data. */
  damage?(): Promise<readonly Damage[]>;
  /** The checkpoints that are saved in an archive, unverified. */
  checkpoints?(): Promise<readonly SavedCheckpoint[]>;
  /** Those of the auditor who opened the source. Their signatures are already verified. */
  readonly acknowledgements?: readonly Acknowledgement[] | undefined;
  /** The segment with which a clean audit ended. Earlier entries may be left out, as if they were trimmed. */
  readonly audited?: { readonly bounds: HistoryBounds; readonly receipt: Archived };
  /** Set if the entries that this audit has settled are left out, except those that a question needs. */
  readonly earlier?: EarlierAudit;
  /** The part of the history that a question needs. Undefined if it must read everything. */
  readonly narrow?: (selection: Selection) => Promise<HistorySource | undefined>;
}

export interface EarlierAudit extends Reliance {
  /** Those of its last segment. */
  readonly bounds: HistoryBounds;
  /** The Merkle tree of the settled requests, from which later checkpoints are computed. */
  readonly tree: {
    readonly skipped: number;
    readonly size: number;
    readonly subtrees: readonly string[];
  };
  readonly chainHeads: readonly ChainHead[];
  /** All of them, as they were before any acknowledgement. */
  readonly findings: readonly FindingFacts[];
}

/** The requests that a question is about: those with `requests` or `signatures`, or else those that fit all other fields. */
export interface Selection extends Omit<AuditScope, "key" | "keys"> {
  /** In base64url. They count only together with `requests`. */
  readonly signatures?: readonly string[];
  readonly keys?: readonly string[] | undefined;
  readonly client?: string | undefined;
  /** Whether it also needs the events of the keys that these requests do not use, and the nodes' starts. */
  readonly allKeys?: boolean;
}

/** What a question about this scope needs. Without a filter, that is everything. */
export async function narrowed(
  source: HistorySource,
  { key, keys, ...scope }: AuditScope & Pick<Selection, "client">,
  needsAllKeys: boolean = false,
): Promise<HistorySource> {
  const selection = { ...scope, keys: key === undefined ? keys && [...keys] : [key] };
  if (Object.values(selection).every((one) => one === undefined)) return source;
  return (await source.narrow?.({ ...selection, allKeys: needsAllKeys })) ?? source;
}

/** A source that has all key events, and may lack most others. */
export function withKeyEvents(source: HistorySource): Promise<HistorySource> {
  return narrowed(source, { requests: new Set() }, true);
}

export interface SavedCheckpoint {
  readonly path: string;
  readonly text: string;
}

export interface Damage extends Pick<FindingFacts, "text" | "basis" | "time"> {
  /** Default `AUDIT_EXPORT_DAMAGED`. */
  readonly code?: "AUDIT_ARCHIVE_DAMAGED" | "AUDIT_ARCHIVE_DIVERGED";
  readonly stream: KeptStream;
}

/** What each stream captures. */
export const filters: Readonly<Record<KeptStream, string>> = {
  [streamNames.keys]: allKeys,
  [streamNames.requests]: allRequests,
  [streamNames.shares]: allShares,
  [streamNames.audit]: allAudit,
};

/**
 * The history that the servers hold now; what is stored later is left to the next audit. `isTrimmed`: agents may trim
 * the streams meanwhile, or let them evict.
 */
export function liveHistory(connection: NatsConnection, isTrimmed: boolean = false): HistorySource {
  const reader = new StreamReader(connection);
  let found: Promise<HistoryBounds> | undefined;
  const evicting = new Map<KeptStream, Evicted>();
  const bounds = (): Promise<HistoryBounds> => (found ??= findBounds(connection, reader, evicting));
  return {
    isLive: true,
    bounds,
    evictions: () => [
      rotatedStreams.flatMap((stream) => {
        const evicted = evicting.get(stream);
        return isTrimmed && evicted?.last ? [{ stream, first: 1, ...evicted }] : [];
      }),
    ],
    async *entries(stream, from = 1) {
      const { first, last } = (await bounds())[stream];
      const start = Math.max(first, from);
      const evicted = evicting.get(stream);
      if (!isTrimmed) yield* reader.replay(stream, start, last);
      else if (evicted === undefined) yield* replayRemaining(reader, stream, start, last);
      else yield* replayEvicting(reader, stream, [start, last], evicted);
    },
  };
}

const entriesPerRange = 1024;
/** A lagging replica's end looks like a rollback. After this wait for a leader it is used anyway, so that a lone server can be exported. */
const electionMs = 10_000;

/** Skips what has been trimmed since the bounds were read, because the search for each missing entry takes many requests. */
async function* replayRemaining(
  reader: StreamReader,
  stream: KeptStream,
  from: number,
  last: number,
): AsyncGenerator<Entry> {
  for (let next = from; next <= last; next += entriesPerRange) {
    next = Math.max(next, (await reader.state(stream, "any"))?.first ?? 0);
    yield* reader.replay(stream, next, Math.min(last, next + entriesPerRange - 1));
  }
}

async function findBounds(
  connection: NatsConnection,
  reader: StreamReader,
  evicting: Map<KeptStream, Evicted>,
): Promise<HistoryBounds> {
  // Read the ends twice. Whatever a message within the first bounds depends on was stored before it, and so is
  // within the second bounds. The exception is a share that the client received while NATS could not store it.
  const deadline = performance.now() + electionMs;
  const [settled, last] = [byStream(() => noEnds), byStream(() => noEnds)];
  for (const ends of [settled, last])
    for (const stream of keptStreams)
      ends[stream] = await endsOf(connection, reader, stream, deadline);
  for (const stream of rotatedStreams) {
    const { first, isEvicting } = last[stream];
    if (isEvicting === true) evicting.set(stream, { last: first - 1, overtakenFrom: first });
  }
  return byStream((stream) => ({
    first: last[stream].first,
    settled: settled[stream].last,
    last: last[stream].last,
  }));
}

type Ends = { first: number; last: number; isEvicting?: boolean };
const noEnds: Ends = { first: 1, last: 0 };

async function endsOf(
  connection: NatsConnection,
  reader: StreamReader,
  stream: KeptStream,
  deadline: number,
): Promise<Ends> {
  const led =
    performance.now() < deadline ? await reader.state(stream).catch(() => undefined) : undefined;
  if (led !== undefined)
    return {
      first: Math.max(1, led.first),
      last: led.last,
      isEvicting: led.usage?.evicts === true,
    };
  try {
    const manager = await openManager(connection);
    const { state, config } = await manager.streams.info(stream);
    return {
      first: Math.max(1, state.first_seq),
      last: state.last_seq,
      isEvicting: evicts(config),
    };
  } catch {
    // Without the STREAM.INFO permission, use the last stored message. This cannot detect deleted final
    // entries.
    return { first: 1, last: await reader.lastSeq(stream, filters[stream]) };
  }
}
