/** @module How many entries a server holds of a large stream, by its own counters. No file is read. */
import type { StreamState } from "@nats-io/jetstream";

export interface Counters {
  readonly first: number;
  readonly last: number;
  /** How many entries from `first` to `last` it lacks. Only a leader tells which. */
  readonly missing: number;
}

export function countersOf(
  state: Pick<StreamState, "first_seq" | "last_seq" | "messages">,
): Counters {
  // A stream that has never had an entry starts at 0.
  const [first, last] = [Math.max(1, state.first_seq), state.last_seq];
  return { first, last, missing: Math.max(0, last - first + 1 - state.messages) };
}

export function lineOf(stream: string, { first, last, missing }: Counters): string {
  return [stream, first, last, missing].join(" ");
}

export function countersIn(
  lines: readonly string[] | undefined,
  stream: string,
): Counters | undefined {
  const line = lines?.find((one) => one.startsWith(`${stream} `)) ?? "";
  const [, first, last, missing] = /^\w+ (\d+) (\d+) (\d+)$/.exec(line) ?? [];
  if (first === undefined) return undefined;
  return { first: Number(first), last: Number(last), missing: Number(missing) };
}

/** Whether `peer` would be a better leader. Equal copies must not keep choosing each other. */
export function isFuller(peer: Counters, own: Counters): boolean {
  if (peer.first < own.first || peer.last > own.last) return peer.missing <= own.missing;
  return peer.missing < own.missing;
}
