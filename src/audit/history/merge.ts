/**
 * @module Merges streams by the server's timestamps. These are unauthenticated, and affect only how long
 * messages stay in memory. Related messages that are further apart than the audit's memory limit are reported
 * separately.
 */
import type { Entry } from "../../streams/access/read.js";
import type { HistorySource } from "./sources.js";
import type { KeptStream } from "../../streams/wire/subjects.js";

export interface StreamEntry {
  readonly stream: KeptStream;
  readonly entry: Entry;
}

interface Reader {
  readonly stream: KeptStream;
  readonly entries: AsyncIterator<Entry>;
  head: Entry | undefined;
  /** The time of `head`, or Infinity after the last entry. */
  timeMs: number;
}

/** Every entry of the streams, each stream's in its own order. `onRead` gets each one earlier, and then undefined. */
export async function* merge(
  source: Pick<HistorySource, "entries">,
  streams: readonly KeptStream[],
  onRead?: (stream: KeptStream, entry: Entry | undefined) => void,
): AsyncGenerator<StreamEntry> {
  const advance = async (reader: Reader): Promise<void> => {
    const { done, value } = await reader.entries.next();
    reader.head = done === true ? undefined : value;
    reader.timeMs = reader.head === undefined ? Infinity : timeOf(reader.head);
    onRead?.(reader.stream, reader.head);
  };
  const readers: Reader[] = streams.map((stream) => ({
    stream,
    entries: source.entries(stream)[Symbol.asyncIterator](),
    head: undefined,
    timeMs: Infinity,
  }));
  try {
    for (const reader of readers) await advance(reader);
    for (;;) {
      const next = readers.reduce((one, other) => (other.timeMs < one.timeMs ? other : one));
      if (next.head === undefined) return;
      yield { stream: next.stream, entry: next.head };
      await advance(next);
    }
  } finally {
    for (const { entries } of readers) await entries.return?.();
  }
}

/** An entry without a time sorts first. */
function timeOf(entry: Entry): number {
  return "message" in entry ? Date.parse(entry.message.time) || 0 : 0;
}
