/**
 * @module Reads a stream that removes its oldest entries meanwhile. `StreamReader.replay` retries each missing entry,
 * and so would never get ahead of the eviction.
 */
import type { Entry, StreamReader } from "../../streams/access/read.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import type { Range } from "../checks/ranges.js";

export interface Evicted {
  /** A reader has missed entries up to this one, and no later ones. */
  last: number;
  readonly overtakenFrom: number;
}

const inFlight = 64;

export async function* replayEvicting(
  reader: StreamReader,
  stream: KeptStream,
  [from, last]: Range,
  evicted: Evicted,
): AsyncGenerator<Entry> {
  let oldest = 0;
  // A replica may lag, so only the stream's start shows that an entry is evicted.
  const isEvicted = async (seq: number): Promise<boolean> => {
    if (seq >= oldest) oldest = (await reader.state(stream, "any"))?.first ?? 0;
    if (seq < oldest) evicted.last = Math.max(evicted.last, Math.min(oldest - 1, last));
    return seq < oldest;
  };
  for (let next = from; next <= last; next = Math.max(next + inFlight, oldest)) {
    const seqs = Array.from({ length: Math.min(inFlight, last - next + 1) }, (_, i) => next + i);
    const found = await Promise.all(seqs.map((seq) => reader.nextEntry(stream, ">", seq)));
    for (const [i, seq] of seqs.entries()) {
      let entry = found[i];
      if (entry?.seq !== seq) {
        if (await isEvicted(seq)) continue;
        entry = await reader.at(stream, seq);
      }
      // It may have been evicted during the retries.
      if (entry === undefined) await isEvicted(seq);
      else yield entry;
    }
  }
}
