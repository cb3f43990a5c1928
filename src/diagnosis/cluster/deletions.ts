/** @module The notes of `thsm status` on the deletion delay, and on destroyed keys that can still be revived. Pure. */
import type { KeyRecord } from "../../keys/key-record.js";
import { listText, titleOf } from "../../util/key-groups.js";
import { resultOf } from "../../client/keys/destroy.js";
import { roundedSpan } from "../../util/durations.js";
import { needsOf } from "./health.js";

const maxRevivable = 20;

/** `delayOf`: a node's deletion delay in seconds; undefined if it has announced none. */
export function deletionNotesOf(
  records: readonly KeyRecord[],
  delayOf: (node: string) => number | undefined,
  isProduction: boolean = false,
): string[] {
  const active = records.filter(({ state }) => state === "active");
  const delays = active.map(({ dealing }) => {
    const { threshold, holders } = needsOf(dealing);
    const longestFirst = holders.map((node) => delayOf(node) ?? 0).toSorted((a, b) => b - a);
    return { longest: longestFirst[0] ?? 0, revivable: longestFirst[threshold - 1] ?? 0 };
  });
  const byDelay = [...new Set(delays.map(({ revivable }) => revivable))].toSorted((a, b) => a - b);
  const delayNotes = byDelay.map((seconds) => {
    const labels = active
      .filter((_, i) => delays[i]?.revivable === seconds)
      .map((one) => titleOf(one) ?? "");
    const which = byDelay.length === 1 ? "a destroyed key" : `${listText(labels)}, if destroyed,`;
    return seconds === 0
      ? `${which} cannot be revived: too few of its holders have a deletion delay`
      : `${which} can be revived for ${roundedSpan(seconds)}: enough of its holders keep their shares that long`;
  });
  const destroyed = records
    .filter(canBeRevived)
    .toSorted((one, other) => destroyedMs(one) - destroyedMs(other));
  const revivable = destroyed.slice(-maxRevivable).map((record) => {
    const until = resultOf(record).revivableUntil ?? "the nodes' administrators erase its shares";
    return `key ${titleOf(record)} is destroyed and can be revived until ${until}: thsm key keep ${record.keyId}`;
  });
  if (destroyed.length > maxRevivable)
    revivable.push(
      `${destroyed.length - maxRevivable} keys that were destroyed earlier can be revived too: thsm key list --destroyed`,
    );
  // A development cluster has no delay on purpose.
  const isNoted = isProduction || delays.some(({ longest }) => longest > 0);
  return [...(isNoted ? delayNotes : []), ...revivable];
}

function destroyedMs({ retentions }: KeyRecord): number {
  return Date.parse(retentions.at(-1)?.time ?? "");
}

export function canBeRevived(record: KeyRecord): boolean {
  if (record.state !== "destroyed") return false;
  const { isRevivable, scheduled } = resultOf(record);
  // Without a reported delay, the nodes are erasing their shares right now.
  return isRevivable && scheduled.length > 0;
}
