/** @module The rules for destroying a key, for the time in which its nodes keep their shares, and for reviving it. */
import { decisionBefore } from "../streams/wire/erasures.js";
import type { KeyEvent, StepEvent } from "../streams/wire/keys.js";
import type { DealingRecord } from "./dealing.js";
import { endChanges, fallBack, hasQuorum, mapDealings } from "./epochs.js";
import { dealingsOf, type KeyRecord, type EventOutcome, type Retention } from "./key-record.js";
import { unknownProposal, conflict, unauthorised } from "./refusal.js";

export const destroyedReason = "the key was destroyed";

export function destroy(
  before: KeyRecord,
  event: KeyEvent<"destroyed">,
  hash: string,
): EventOutcome {
  const { state, lastDecision } = before;
  if (state === "destroyed") return before;
  if (state !== "active") return conflict(`the key is ${state}`);
  // The sender had not seen a later decision, such as `kept`. That is a race, not misbehaviour.
  const isStale = (decisionBefore(event) ?? lastDecision) !== lastDecision;
  if (isStale || mistakesForSessionKey(before, event))
    return { ...before, destroyer: event.client };
  return {
    ...endChanges(before, () => destroyedReason),
    state: "destroyed",
    lastDecision: hash,
    destroyer: event.client,
    destructions: [...before.destructions, hash],
  };
}

/**
 * Whether a client of release 0.2.0 or earlier destroys a former session key. Such a client does not know that the key is
 * permanent, and it sends the same event when a session closes as when its user destroys the key.
 */
function mistakesForSessionKey(
  { state, wasBound, owner }: KeyRecord,
  event: KeyEvent<"destroyed">,
): boolean {
  const isPermanent = state === "active" && wasBound && owner === undefined;
  return isPermanent && decisionBefore(event) === undefined;
}

export function revive(before: KeyRecord, event: KeyEvent<"revived">, hash: string): EventOutcome {
  if (!before.destructions.includes(event.after)) return unknownProposal();
  // Two clients may revive a key at once.
  if (before.state !== "destroyed" || event.after !== before.lastDecision) return before;
  return (
    previewRevival({
      ...before,
      lastDecision: hash,
      keptAt: pickLater(before.keptAt, event.time),
    }) ?? conflict("too few of its shares are left")
  );
}

/** The destroyed key as it would be after its revival. Undefined if too few shares are left. */
export function previewRevival(before: KeyRecord): KeyRecord | undefined {
  const active: KeyRecord = {
    ...mapDealings(before, dropErasedHolders),
    state: "active",
    isPublicRemoved: false,
    // With these, clients would destroy it again within seconds.
    owner: undefined,
    letGo: new Set(),
    ends: undefined,
  };
  const after = fallBack(active);
  return hasQuorum(after.dealing) ? after : undefined;
}

/** The `destroyed` events that a revival has cancelled. */
export function cancelledDestructions({ state, destructions }: KeyRecord): readonly string[] {
  return state === "destroyed" ? destructions.slice(0, -1) : destructions;
}

export function retain(before: KeyRecord, event: StepEvent<"retain">): EventOutcome {
  const { node, id, time } = event;
  const dealings = dealingsOf(before);
  const isKnown = before.destructions.includes(id) || dealings.some(({ hash }) => hash === id);
  if (event.proposal !== before.hash || !isKnown) return unknownProposal();
  if (!dealings.some(({ parties }) => parties.includes(node))) {
    return unauthorised(`${node} has no share of this key`);
  }
  const isClosed = event.type === "closed";
  const known = findRetention(before, node, id);
  if (known !== undefined && (known.isClosed || !isClosed)) return before;
  const seconds = isClosed ? undefined : event.seconds;
  const others = before.retentions.filter((one) => one !== known);
  return { ...before, retentions: [...others, { node, id, time, seconds, isClosed }] };
}

export function findRetention(record: KeyRecord, node: string, id: string): Retention | undefined {
  return record.retentions.find((one) => one.node === node && one.id === id);
}

/** The later of two RFC 3339 times. */
export function pickLater(one: string | undefined, other: string): string {
  return one !== undefined && Date.parse(one) > Date.parse(other) ? one : other;
}

function dropErasedHolders(dealing: DealingRecord): DealingRecord {
  const { state, holders, erased } = dealing;
  if (state !== "active" || erased.size === 0) return dealing;
  return { ...dealing, holders: holders.filter((party) => !erased.has(party)) };
}
