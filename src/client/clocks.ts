/** @module What a node's clock says less ours, in words: the way of the message counts as well. */

export function compareClocks(node: string, differenceMs: number): string {
  const seconds = Math.round(differenceMs / 1000);
  return `the clock of ${node} is ${Math.abs(seconds)} s ${seconds < 0 ? "behind" : "ahead of"} this host's`;
}

/** Far below what nodes allow, and far above what a busy host takes to hear a beat. */
export const clockAlarmMs = 5000;

/** The nodes' offset from this host's clock, if several were heard and all agree that it is off. */
export function commonOffsetMs(
  nodes: readonly { readonly clockMs?: number }[],
): number | undefined {
  const offsets = nodes.flatMap(({ clockMs }) => clockMs ?? []);
  const areAgreed =
    offsets.length > 1 && Math.max(...offsets) - Math.min(...offsets) <= clockAlarmMs;
  return areAgreed && offsets.every((ms) => Math.abs(ms) > clockAlarmMs) ? offsets[0] : undefined;
}
