/**
 * @module Reads exports from earlier rotations and the current streams as one audit log. Parts may overlap. If
 * two differ at the same sequence number, both entries are yielded and the audit reports the duplicate.
 */
import type { Entry } from "../../streams/access/read.js";
import { formatEntry } from "../../streams/files/entry-line.js";
import { evictionsAfter } from "./evictions.js";
import { byStream, type HistoryBounds, type HistorySource, type StreamBounds } from "./sources.js";
import type { KeptStream } from "../../streams/wire/subjects.js";

/** The last part is the newest. */
export function joinedHistory(parts: readonly HistorySource[]): HistorySource {
  const all: HistoryBounds[] = [];
  const ofAll = async <T>(
    of: (part: HistorySource) => Promise<readonly T[]> | undefined,
  ): Promise<T[]> => (await Array.fromAsync(parts, of)).flatMap((found) => found ?? []);
  return {
    isLive: parts.at(-1)?.isLive === true,
    bounds: async () => {
      for (const [i, part] of parts.entries()) all[i] = await part.bounds();
      return boundsOf(all);
    },
    evictions: () =>
      parts.flatMap((part, i) => evictionsAfter(boundsOf(all.slice(0, i)), part.evictions?.())),
    entries: (stream, from) => joinedEntries(parts, stream, from),
    checkpoints: () => ofAll((part) => part.checkpoints?.()),
    damage: () => ofAll((part) => part.damage?.()),
  };
}

function boundsOf(all: readonly HistoryBounds[]): HistoryBounds {
  return byStream((stream) => joined(all.map((bounds) => bounds[stream])));
}

function joined(bounds: readonly StreamBounds[]): StreamBounds {
  return {
    first: Math.min(...bounds.map(({ first }) => first)),
    settled: Math.max(0, ...bounds.map(({ settled }) => settled)),
    last: Math.max(0, ...bounds.map(({ last }) => last)),
  };
}

async function* joinedEntries(
  parts: readonly HistorySource[],
  stream: KeptStream,
  from?: number,
): AsyncGenerator<Entry> {
  const readers = parts.map((part) => part.entries(stream, from)[Symbol.asyncIterator]());
  const heads: (Entry | undefined)[] = [];
  const advance = async (index: number): Promise<void> => {
    const step = await readers[index]?.next();
    heads[index] = step?.done === true ? undefined : step?.value;
  };
  try {
    for (const index of readers.keys()) await advance(index);
    for (;;) {
      const next = Math.min(...heads.map((head) => head?.seq ?? Infinity));
      if (next === Infinity) return;
      const yielded = new Set<string>();
      const isShared = heads.filter((head) => head?.seq === next).length > 1;
      for (const [index, head] of heads.entries()) {
        if (head?.seq !== next) continue;
        const line = isShared ? formatEntry(head) : "";
        if (!yielded.has(line)) yield head;
        yielded.add(line);
        await advance(index);
      }
    }
  } finally {
    for (const reader of readers) await reader.return?.();
  }
}
