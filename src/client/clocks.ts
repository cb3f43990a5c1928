/** @module Compares the nodes' clocks with this host's. An offset includes the transit time of the message. */

export function compareClocks(node: string, differenceMs: number): string {
  const seconds = Math.round(differenceMs / 1000);
  return `the clock of ${node} is ${Math.abs(seconds)} s ${seconds < 0 ? "behind" : "ahead of"} this host's`;
}

/** Far below the offset that nodes tolerate, and far above the delay of a heartbeat on a busy host. */
export const clockAlarmMs = 5000;

/** The nodes' offset from this host's clock, if several were heard and all agree that it is off. */
export function commonOffsetMs(
  nodes: readonly { readonly clockMs?: number }[],
  limitMs: number = clockAlarmMs,
): number | undefined {
  const offsets = nodes.flatMap(({ clockMs }) => clockMs ?? []);
  const areAgreed =
    offsets.length > 1 && Math.max(...offsets) - Math.min(...offsets) <= clockAlarmMs;
  return areAgreed && offsets.every((ms) => Math.abs(ms) > limitMs) ? offsets[0] : undefined;
}

/** How far the clocks of client and nodes may differ. A node that is behind answers for this long after a deadline. */
export const maxClockOffsetMs = 10_000;
