/** @module Which of the zones that no secondary serves the active signer takes by itself. */
import { isAnchored, usableDs } from "../dns/apex.js";
import { absolute } from "../dns/names.js";
import type { Zone } from "./setup.js";
import type { Survey } from "./signer.js";
import { delegationsOf, type Delegation } from "./versions.js";

/** Only `added` lets Knot generate keys for a zone that has none. */
export type Addition = "added" | "foreign-ds" | "ds-unknown";

/** `roles` are this signer's for the zones that the secondaries serve. */
export async function judgeAdditions(
  { setup, state, copies, served, published, sourceSerials }: Survey,
  zones: readonly Zone[],
  roles: ReadonlySet<string>,
): Promise<Map<string, Addition>> {
  // The secondaries show that this signer is still the active one, so the other's list of a returning zone is outdated.
  const isConfirmed = setup.pair === undefined || roles.has("active");
  // Until they serve a zone, both signers can have taken over. The first one then prevails.
  const hasRival =
    roles.has("standby") || (setup.parity === 1 && sourceSerials.has(setup.pair?.peerZone ?? ""));
  if (!state.isActive || (hasRival && !isConfirmed)) return new Map();
  const isKnown = (name: string): boolean =>
    state.claims.has(name) || state.lists.has(name) || copies.has(name);
  const unserved = zones.filter(
    ({ name, isFed }) =>
      (state.claims.has(name) ? !served.has(name) || !isFed : isConfirmed || !isKnown(name)) &&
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
