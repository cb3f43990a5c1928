/** @module Tells a trim that overtakes a reader from a deletion, which leaves the same gap. */
import { HsmError } from "../../base/errors.js";
import type { StreamReader } from "../../streams/access/read.js";
import { lastEvicted } from "./evictions.js";
import type { HistorySource } from "./sources.js";

/**
 * Fails with `ERR_CONFLICT` if `source` lacks entries that were within the bounds of `live`, and are trimmed now.
 * An evicting stream is exempt: repeating the command would not help, and `live` records what it has missed.
 */
export function unlessOvertaken(
  source: HistorySource,
  live: HistorySource,
  reader: Pick<StreamReader, "state">,
): HistorySource {
  return {
    ...source,
    async *entries(stream, from = 1) {
      const { first, last } = (await live.bounds())[stream];
      let next = Math.max(from, first);
      const requireUntrimmed = async (): Promise<void> => {
        if (next <= lastEvicted(stream, live.evictions?.())) return;
        if (((await reader.state(stream, "any"))?.first ?? 0) <= next) return;
        throw new HsmError(
          "ERR_CONFLICT",
          `${stream} was trimmed while this command read it: repeat the command`,
        );
      };
      for await (const entry of source.entries(stream, from)) {
        if (entry.seq > next) await requireUntrimmed();
        next = Math.max(next, entry.seq + 1);
        yield entry;
      }
      if (next <= last) await requireUntrimmed();
    },
  };
}
