/** @module The streams' figures and faults, and how much of each is not archived yet. Pure. */
import type { StreamInfo } from "@nats-io/jetstream";
import { evicts, isRotated } from "../../streams/layout/eviction.js";
import { clusterFaultsOf } from "../../streams/layout/faults.js";
import { lastsMs, usageOf } from "../../streams/layout/stream-usage.js";
import { rangeOf } from "../../streams/topics/receipts.js";
import type { Fault } from "../../streams/wire/finding.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import type { StreamStatus } from "./types.js";
import type { View } from "./view.js";

/** What the asker sees itself, and what most nodes agree on. */
export function findStreamFaults({ streams, nodeReports, cluster }: View): Fault[] {
  const infos = streams.flatMap(({ info }) => info ?? []);
  return clusterFaultsOf(infos, [...nodeReports.values()], cluster.parties.length);
}

export function describeStreams(view: View): StreamStatus[] {
  return view.streams.flatMap(({ stream, info, lastsMs: forecastMs, afterReceipts }) => {
    if (info === undefined) return [];
    const { config, state, cluster } = info;
    const figures = {
      stream,
      messages: state.messages,
      bytes: state.bytes,
      maxBytes: config.max_bytes,
      ...(evicts(config) && { evicts: true }),
    };
    const leftMs = forecastMs ?? lastsMs({ ...figures, since: state.first_ts }, view.nowMs);
    return {
      ...figures,
      ...omitUndefined({ lastsMs: leftMs }),
      away: cluster?.replicas?.flatMap(({ name, offline }) => (offline ? name : [])) ?? [],
      ...(config.deny_purge && evicts(config) && { deniesPurge: true }),
      ...(config.republish && { republishes: true }),
      ...measureUnarchived(info, view, afterReceipts),
    };
  });
}

function measureUnarchived(
  info: StreamInfo,
  { archives, cluster }: View,
  afterReceipts: number | undefined,
): Partial<StreamStatus> {
  const { config, state } = info;
  const stream = config.name;
  if (!isRotated(stream) || !archives || !cluster.roster) return {};
  const ranges = archives.map(({ receipt }) => rangeOf(receipt ?? { streams: [] }, stream));
  const used = usageOf(info);
  const gap = state.first_seq - 1 - Math.max(0, ...ranges.map((one) => one.last));
  // Below this usage, only a trim or a rotation removes entries.
  const lost = evicts(config) && used > 0.9 && gap > 0 ? { lost: gap } : {};
  if (ranges.length === 0) return lost;
  const first = Math.max(state.first_seq, ...ranges.map((one) => one.first));
  // A receipt that reaches beyond the stream's end is of another history.
  const last = Math.min(...ranges.map((one) => (one.last > state.last_seq ? 0 : one.last)));
  const messages = Math.max(0, state.messages - Math.max(0, last - first + 1));
  const measured = first === state.first_seq && last > 0 ? afterReceipts : undefined;
  const fraction = measured ?? (used * messages) / Math.max(1, state.messages);
  return { ...lost, unarchived: { messages, fraction } };
}
