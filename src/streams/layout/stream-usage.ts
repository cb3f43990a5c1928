/** @module A stream's usage and the estimated time until it is full, for `thsm status` and the metrics. */
import type { StreamInfo } from "@nats-io/jetstream";
import { gauge, labelled, type Metric } from "../../base/metrics/open-metrics.js";
import { dayMs } from "../../base/util/durations.js";
import { streamNames } from "../wire/subjects.js";

/** Zones that were added together roll their keys together, once in this time. */
export const keyCycleMs: number = 31 * dayMs;

export interface StreamUsage {
  readonly bytes: number;
  /** 0 or less means no limit. */
  readonly maxBytes: number;
  readonly evicts?: boolean;
  /** Time of the oldest message, RFC 3339. */
  readonly since: string;
}

/** The fraction of its capacity that a stream uses, or 0 if it has no limit. */
export function usageOf({ config, state }: Pick<StreamInfo, "config" | "state">): number {
  return config.max_bytes > 0 ? state.bytes / config.max_bytes : 0;
}

/**
 * Time until the stream is full, at its average growth rate since its oldest message. Undefined if it has no
 * limit, if it evicts, or if it has too little data to extrapolate from: a day, or for THSM_KEY a month.
 */
export function lastsMs(
  { stream, bytes, maxBytes, since, evicts }: StreamUsage & { readonly stream?: string },
  now: number,
): number | undefined {
  const ageMs = now - Date.parse(since);
  const leastMs = stream === streamNames.keys ? keyCycleMs : dayMs;
  if (evicts === true || maxBytes <= 0 || bytes <= 0 || !(ageMs >= leastMs)) return undefined;
  return Math.max(0, maxBytes - bytes) * (ageMs / bytes);
}

type Measured = Omit<StreamUsage, "since"> & {
  readonly stream: string;
  readonly lastsMs?: number | undefined;
};

/** Nodes and `thsm status --metrics` export the same series. */
export function streamMetrics(streams: readonly Measured[]): Metric[] {
  const byStream = (
    name: string,
    help: string,
    of: (one: Measured) => number | undefined,
  ): Metric =>
    gauge(
      name,
      help,
      labelled(
        "stream",
        streams.map((one) => [one.stream, of(one)]),
      ),
    );
  return [
    byStream("thsm_stream_size_bytes", "Size of the stream, in bytes.", ({ bytes }) => bytes),
    byStream(
      "thsm_stream_limit_bytes",
      "Size limit of the stream, in bytes. A full stream can stop signing, unless it evicts.",
      ({ maxBytes }) => (maxBytes > 0 ? maxBytes : undefined),
    ),
    byStream(
      "thsm_stream_evicts",
      "1 if the stream evicts its oldest entries when it is full.",
      ({ evicts = false }) => Number(evicts),
    ),
    byStream(
      "thsm_stream_room_seconds",
      "Estimated time until the stream is full, at its average growth rate since its oldest message. Absent if it evicts.",
      (one) => one.lastsMs && one.lastsMs / 1000,
    ),
  ];
}
