/** @module Which of the zones that no secondary serves the active signer takes by itself. */
import { isAnchored, usableDs } from "../dns/apex.js";
import { absolute } from "../dns/names.js";
import type { Zone } from "./setup.js";
import type { Survey } from "./signer.js";
import { delegationsOf, type Delegation } from "./versions.js";

/** Only `added` lets Knot generate keys for a zone that has none. */
export type Addition = "added" | "foreign-ds" | "ds-unknown";

/**
 * A returning zone has lists of keys, which may be the other signer's. They count for nothing if `isConfirmed`: the secondaries
 * show that this signer is still the active one.
 */
export async function judgeAdditions(
  { state, copies, served, published }: Survey,
  zones: readonly Zone[],
  isConfirmed: boolean,
): Promise<Map<string, Addition>> {
  const isKnown = (name: string): boolean => state.lists.has(name) || copies.has(name);
  const unserved = zones.filter(
    ({ name }) =>
      state.isActive &&
      (state.claims.has(name) ? !served.has(name) : isConfirmed || !isKnown(name)) &&
      published(name).isAnswered &&
      published(name).versions.length === 0,
  );
  const delegations = await delegationsOf(unserved);
  const judge = ({ name, isMember }: Zone): Addition => {
    const records = dsRecordsOf(delegations.get(name));
    if (records === undefined) return "ds-unknown";
    if (records.length === 0) return "added";
    const owner = absolute(name, ".");
    const ksks = served
      .get(name)
      ?.keySigners.map((key) => ({ owner, data: Buffer.from(key, "base64") }));
    // Any other zone whose keys fit may be a shadow signer's, which waits for its takeover.
    const isReturning = (isMember || isKnown(name)) && usableDs(records).length > 0;
    return isReturning && isAnchored(ksks ?? [], records) ? "added" : "foreign-ds";
  };
  return new Map(unserved.map((zone) => [zone.name, judge(zone)]));
}

/** Undefined if none of the parent's servers has answered. */
export function dsRecordsOf(delegation: Delegation | undefined): Buffer[] | undefined {
  const answers = [...(delegation?.values() ?? [])].filter((one) => one !== undefined);
  return answers.length > 0 ? answers.flat() : undefined;
}
