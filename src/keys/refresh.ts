/**
 * @module The rules for the stored refreshes of releases up to 0.6.0 that were no joint dealings: every holder announces a one-time key, and then k of them commit to their sub-shares.
 * Auditors check separately that the new public record matches the commitments.
 */
import { needsResharing, wasActivated, type DealingRecord } from "./dealing.js";
import { endChanges, newestDealing, updateChange } from "./epochs.js";
import {
  dealingsOf,
  dealingWith,
  refreshesOf,
  type KeyRecord,
  type EventOutcome,
  type RefreshRecord,
  type Support,
} from "./key-record.js";
import { conflict, unauthorised } from "./refusal.js";

/**
 * The refreshes in progress. Each client may have one, so that no client can block the others. The first activation ends
 * them all.
 */
export function openRefreshes(record: KeyRecord): RefreshRecord[] {
  return refreshesOf(record).filter(({ end }) => end === undefined);
}

/** The number of refreshed dealings, including failed ones, since the key was last dealt. Shares grow with each. */
export function refreshCount(record: KeyRecord): number {
  const dealt = dealingsOf(record).filter(
    ({ kind, state }) => kind !== "refresh" && wasActivated(state),
  );
  return newestDealing(record).refreshes - (dealt.at(-1)?.refreshes ?? 0);
}

/** A refresh would leave a party without a share behind. */
export function whyIncomplete({ parties, holders }: DealingRecord): string | undefined {
  const lack = "not all parties of the key hold a share: run thsm key redeal";
  return holders.length < parties.length ? lack : undefined;
}

export function openRefresh(
  before: KeyRecord,
  { parties, threshold }: DealingRecord,
  start: Pick<RefreshRecord, "hash" | "request" | "dealing" | "end">,
): EventOutcome {
  const { dealers, client } = start.request;
  if (dealers.length !== threshold || dealers.some((party) => party > parties.length)) {
    return conflict(`a refresh needs ${threshold} of the key's parties as dealers`);
  }
  const jointly = needsResharing(before.dealing) ? "the key needs a joint refresh" : undefined;
  const end = start.end ?? whyIncomplete(before.dealing) ?? jointly;
  const progress = { ready: new Map(), dealt: new Map(), isDealt: false, end };
  // A client's new request implies that the process behind its earlier one is gone.
  const replaced = "the same client requested another refresh";
  const after = endChanges(withFollower(before, client), ({ kind, request }) =>
    kind === "refresh" && request.client === client ? replaced : undefined,
  );
  return { ...after, changes: [...after.changes, { ...start, ...progress, kind: "refresh" }] };
}

export function supportRefresh(
  before: KeyRecord,
  refresh: RefreshRecord,
  event: Support,
): EventOutcome {
  if ("client" in event) return withFollower(before, event.client);
  const { node } = event;
  const { ready, request } = refresh;
  const base = dealingWith(before, request.proposal);
  const party = (base?.parties.indexOf(node) ?? -1) + 1;
  if (base === undefined || party === 0) return unauthorised(`${node} has no share of this key`);
  // A late event was in flight. It has no effect, and is not misbehaviour.
  if (refresh.end !== undefined) return before;
  const update = (fields: Partial<RefreshRecord>) =>
    updateChange(before, { ...refresh, ...fields });
  if ("reason" in event) return update({ end: `${node}: ${event.reason}` });
  if ("sealingKey" in event) {
    if (!ready.has(party)) return update({ ready: new Map(ready).set(party, event.sealingKey) });
    if (ready.get(party) === event.sealingKey) return before;
    // The node has restarted and cannot open what was encrypted to its first key, or it runs twice.
    return update({ end: `${node} announced two different one-time keys` });
  }
  if (!request.dealers.includes(party)) return unauthorised(`${node} is no dealer of this refresh`);
  if (ready.size < base.parties.length) return conflict("not all its parties are ready");
  if (!("commitments" in event) || event.commitments.length !== base.threshold - 1) {
    return conflict("it commits to a polynomial of the wrong degree");
  }
  const known = refresh.dealt.get(party)?.join();
  if (known === event.commitments.join()) return before;
  if (known !== undefined) return update({ end: `${node} published two different commitments` });
  const dealt = new Map(refresh.dealt).set(party, event.commitments);
  return update({ dealt, isDealt: dealt.size === request.dealers.length });
}

function withFollower(record: KeyRecord, client: string): KeyRecord {
  const { followers } = record;
  return followers.has(client) ? record : { ...record, followers: new Set(followers).add(client) };
}
