/** @module Which nodes really hold the shares that THSM_KEY lists, by the nodes' own reports. Pure. */
import type { Cluster } from "../identity/cluster.js";
import type { KeyRecord } from "../keys/key-life.js";
import { mostListedKeys, type ShareGaps } from "../streams/beats.js";
import { majorityOf } from "../threshold.js";
import { needsOf, type KeyNeeds } from "./standing.js";

export interface Shares {
  /** One for each active key, and one without holders for each key whose record is lost. */
  readonly needs: readonly KeyNeeds[];
  readonly warnings: readonly string[];
}

const recover = "run thsm cluster recover (docs/recovery.md)";
const mostNamed = 5;

/** `gaps`: by node. */
export function sharesOf(
  records: readonly KeyRecord[],
  gaps: ReadonlyMap<string, ShareGaps>,
  { parties }: Pick<Cluster, "parties">,
): Shares {
  const reports = [...gaps].toSorted(([one], [other]) => one.localeCompare(other));
  const lacks = (node: string, keyId: string): boolean => {
    const missing = gaps.get(node)?.missing ?? [];
    // A full list is cut short, so any key may be missing.
    return missing.length === mostListedKeys || missing.includes(keyId);
  };
  const active = records.filter(({ state }) => state === "active");
  const needs = active.map(({ keyId, dealing }): KeyNeeds => {
    const { threshold, holders } = needsOf(dealing);
    return { threshold, holders: holders.filter((node) => !lacks(node, keyId)) };
  });
  // A share that a single node has left over is no lost key.
  const threshold = Math.min(
    majorityOf(parties.length),
    ...new Set(needs.map((one) => one.threshold)),
  );
  const decided = new Set(
    records
      .filter(({ state }) => state === "active" || state === "destroyed")
      .map(({ keyId }) => keyId),
  );
  const lost = [...new Set(reports.flatMap(([, { unrecorded }]) => unrecorded))].filter((keyId) => {
    const holders = reports.filter(([, { unrecorded }]) => unrecorded.includes(keyId));
    return !decided.has(keyId) && (holders.length >= threshold || active.length === 0);
  });
  const warnings = reports.flatMap(([node, { missing, unrecorded }]) => [
    ...(missing.length === 0
      ? []
      : [
          `node ${node} lacks its share of ${named(missing)}: if the NATS store was rolled back, ${recover}; otherwise run thsm key redeal`,
        ]),
    ...(unrecorded.length === 0
      ? []
      : [
          `node ${node} has a share of ${named(unrecorded)} that THSM_KEY has no record of: if the NATS store was lost or rolled back, ${recover}; if the share is not needed, run thsm node erase on that node`,
        ]),
  ]);
  return { needs: [...needs, ...lost.map(() => ({ threshold, holders: [] }))], warnings };
}

function named(keyIds: readonly string[]): string {
  const first = keyIds.slice(0, mostNamed).map((keyId) => keyId.slice(0, 8));
  const more = keyIds.length > mostNamed ? " and more" : "";
  return `${keyIds.length === 1 ? "key" : "keys"} ${first.join(", ")}${more}`;
}
