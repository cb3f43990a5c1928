/** @module Forecasts when THSM_KEY reaches its reserve, from a few of its entries. */
import type { StreamInfo } from "@nats-io/jetstream";
import type { StreamReader } from "../../streams/access/read.js";
import { reserve } from "../../streams/layout/settings.js";
import { keyCycleMs } from "../../streams/layout/stream-usage.js";
import { allKeys, streamNames } from "../../streams/wire/subjects.js";

/**
 * Takes the lower growth of the last two months, so that one bulk load or node replacement raises no alarm. Undefined
 * if the stream did not grow in both.
 */
export async function keysLastMs(
  reader: Pick<StreamReader, "nextEntry">,
  { config, state }: Pick<StreamInfo, "config" | "state">,
  nowMs: number,
): Promise<number | undefined> {
  const entriesBefore = async (ms: number): Promise<number> => {
    if (!(Date.parse(state.first_ts) < ms)) return 0;
    const { seq = state.last_seq + 1 } =
      (await reader.nextEntry(streamNames.keys, allKeys, new Date(ms))) ?? {};
    // An old server returns the first entry instead, and needs a search.
    if (seq > state.first_seq) return seq - 1;
    let [low, high] = [0, state.last_seq];
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      const entry = await reader.nextEntry(streamNames.keys, allKeys, middle);
      if (entry && "message" in entry && Date.parse(entry.message.time) < ms) low = middle;
      else high = middle - 1;
    }
    return low;
  };
  const [older, old] = await Promise.all([
    entriesBefore(nowMs - 2 * keyCycleMs),
    entriesBefore(nowMs - keyCycleMs),
  ]);
  const growth = (Math.min(old - older, state.last_seq - old) * state.bytes) / state.messages;
  const room = Math.max(0, (1 - reserve) * config.max_bytes - state.bytes);
  return growth > 0 && config.max_bytes > 0 ? (keyCycleMs * room) / growth : undefined;
}
