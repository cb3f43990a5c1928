/** @module A stream's usage and the estimated time until it is full, for `thsm status` and the metrics. */
import { dayMs } from "../util/durations.js";

export interface StreamUsage {
  readonly bytes: number;
  /** 0 or less means no limit. */
  readonly maxBytes: number;
  /** Time of the oldest message, RFC 3339. */
  readonly since: string;
}

/**
 * Time until the stream is full, at its average growth rate since its oldest message. Undefined if it has no
 * limit, or less than a day of data, which is too little to extrapolate from.
 */
export function lastsMs({ bytes, maxBytes, since }: StreamUsage, now: number): number | undefined {
  const ageMs = now - Date.parse(since);
  if (maxBytes <= 0 || bytes <= 0 || !(ageMs >= dayMs)) return undefined;
  return Math.max(0, maxBytes - bytes) * (ageMs / bytes);
}
