/** @module The client's figures on keys. A scrape of the metrics reads the groups of keys, and a sample of each. */
import type { KeyTracker } from "../keys/key-tracker.js";
import type { SigningFigures } from "./metrics-types.js";
import { marginsOf, maxWeakestKeys, weakestOf, type MarginView } from "./keys/margins.js";

type Counted = "spareNodes" | "weakestKeys" | "keysOnRetiredNodes" | "destroyedKeys" | "epochs";

export function censusOf(
  table: KeyTracker["table"],
  view: MarginView,
): Pick<SigningFigures, Counted> {
  // Keys of one group have the same margin, unless a node's report names them.
  const reports = [...view.reports.values()];
  const sample = new Set(
    reports.flatMap((one) => [...one.unusable.map(({ key }) => key), ...one.unrecorded]),
  );
  const counts = { keysOnRetiredNodes: 0, destroyedKeys: 0, epochs: new Map<number, number>() };
  for (const { outline, keyIds } of table.groups) {
    const { state, owner, dealing } = outline;
    if (state === "destroyed" && owner === undefined) counts.destroyedKeys += keyIds.size;
    if (state !== "active") continue;
    counts.epochs.set(dealing.epoch, (counts.epochs.get(dealing.epoch) ?? 0) + keyIds.size);
    if (marginsOf([outline], view)[0]?.lacking.some(({ cause }) => cause === "retired"))
      counts.keysOnRetiredNodes += keyIds.size;
    const size = sample.size + maxWeakestKeys;
    for (const keyId of keyIds) if (sample.add(keyId).size === size) break;
  }
  const outlines = [...sample].flatMap((keyId) => table.get(keyId)?.outline ?? []);
  const weakestKeys = weakestOf(marginsOf(outlines, view));
  return { ...counts, spareNodes: weakestKeys[0]?.spare, weakestKeys };
}
