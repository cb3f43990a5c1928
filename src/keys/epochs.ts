/** @module The succession of a key's dealings: which may follow, which one signs, and what ends the others. */
import { isBlank, wasActivated, type Dealing, type DealingRecord } from "./dealing.js";
import { dealingsOf, type Change, type KeyRecord } from "./key-record.js";
import { ascending } from "../base/util/threshold.js";
import type { Proposal } from "../streams/wire/key-event.js";

export const supersededReason = "another operation changed the key's shares first";

export function newestDealing(record: KeyRecord): DealingRecord {
  return dealingsOf(record).at(-1) ?? record.dealing;
}

/** The epoch that a client gives the key's next dealing. Releases up to 0.2.0 accept no other. */
export function nextEpoch(record: KeyRecord): number {
  if (isBlank(record.proposal)) return 0;
  return Math.max(newestDealing(record).epoch, record.claimedEpoch) + 1;
}

/**
 * The highest epoch to which an authorised dealing may skip, which keeps epochs within 32 bits. Under 0.2.0, any client could use
 * up an epoch, in more ways than `claimedEpoch` follows, and the next real dealing took the epoch after it.
 */
const highestSkippedEpoch = 1_000_000;

/** The fields that each dealing chooses. All others belong to the key, or to the terms of the change. */
const ownFields: ReadonlySet<string> = new Set(
  [
    ["type", "redeal", "refresh", "joint", "epoch", "client", "time", "expires", "roundTags"],
    ["verificationBase", "verificationKeys", "verificationRoot", "public"],
  ].flat(),
);

/** Why the event is not the key's present dealing with these terms changed, or undefined if it is. */
export function findDifference(
  before: KeyRecord,
  terms: object,
  event: Dealing,
): string | undefined {
  const { epoch, threshold, parties, minimum, verificationKeys = parties } = event;
  const proposal: Proposal = Object.assign({}, before.proposal, terms);
  const next = nextEpoch(before);
  const highest = next === 0 ? 0 : Math.max(next, highestSkippedEpoch);
  if (epoch > highest) return `its epoch is ${epoch}, and not ${next}`;
  if (threshold !== proposal.threshold || parties.join() !== proposal.parties.join()) {
    return "its holders approved other parties, or another threshold";
  }
  if (minimum !== proposal.minimum) return "it does not require all parties to accept";
  if (verificationKeys.length !== parties.length)
    return "it does not have one verification key per party";
  const changed = Object.keys(event).find(
    (name) =>
      !ownFields.has(name) && serializeField(event, name) !== serializeField(proposal, name),
  );
  return changed === undefined ? undefined : `it changes the key's ${changed}`;
}

function serializeField(of: object, name: string): string {
  return JSON.stringify([Reflect.get(of, name)]);
}

/** Replaces every dealing of the key, including the one that signs, with its image under `map`. */
export function mapDealings(
  record: KeyRecord,
  map: (one: DealingRecord) => DealingRecord,
): KeyRecord {
  return { ...record, dealing: map(record.dealing), others: record.others.map(map) };
}

/** Replaces the change that has this one's hash. If it has ended before its activation, its dealing is abandoned. */
export function updateChange(before: KeyRecord, change: Change): KeyRecord {
  const changes = before.changes.map((one) => (one.hash === change.hash ? change : one));
  if (change.end === undefined) return { ...before, changes };
  const after = mapDealings({ ...before, changes }, (one) =>
    one.hash === change.dealing && one.state === "proposed" ? { ...one, state: "abandoned" } : one,
  );
  const state = after.dealing.state === "abandoned" ? "abandoned" : after.state;
  // An attempt ends with the change that it fulfils, and a generation ends with its only attempt.
  const isOnly = change.kind === "joint" && change.purpose === "generation";
  const linked = changes.find(
    (one) => one.end === undefined && (one.kind === "joint" ? one.parent === change.hash : isOnly),
  );
  const ended: KeyRecord = { ...after, state };
  return linked === undefined ? ended : updateChange(ended, { ...linked, end: change.end });
}

/** Ends the open changes for which `reasonFor` gives a reason. */
export function endChanges(
  record: KeyRecord,
  reasonFor: (change: Change) => string | undefined,
): KeyRecord {
  return record.changes
    .filter(({ end }) => end === undefined)
    .map((change) => ({ ...change, end: reasonFor(change) }))
    .filter(({ end }) => end !== undefined)
    .reduce(updateChange, record);
}

/** Activates `next`. Every party that has accepted is a holder, even if the dealer had not seen its acceptance. */
export function takeOver(
  before: KeyRecord,
  next: DealingRecord,
  lost: readonly string[] = [],
): KeyRecord {
  const mark = (one: DealingRecord) => ({ ...one, lost: [...new Set([...one.lost, ...lost])] });
  const holders = ascending(next.accepted);
  const active: DealingRecord = { ...next, state: "active", holders, everHolders: holders };
  const isAuthorised = before.isAuthorised || next.kind !== "generation";
  return makeSigning({ ...mapDealings(before, mark), state: "active", isAuthorised }, active);
}

export function hasQuorum({ holders, threshold }: DealingRecord): boolean {
  return holders.length >= threshold;
}

/**
 * Reactivates the previous dealing when too few holders of the present one have their shares. That happens if
 * NATS hides an activation until nodes abandon the dealing. The previous shares still exist, because they are
 * erased only after all new ones are confirmed. A dealing retired by a restore also qualifies while k nodes
 * keep its shares, because the restore may be forged.
 */
export function fallBack(before: KeyRecord): KeyRecord {
  const { dealing, others } = before;
  if (hasQuorum(dealing)) return before;
  const candidates = others.map((one) => (one.state === "retired" ? reinstate(before, one) : one));
  const last = candidates.findLast((one) => one.state === "active" && hasQuorum(one));
  if (last === undefined) return before;
  const retired: DealingRecord = { ...dealing, state: "retired", retiredBy: dealing.kind };
  return makeSigning({ ...before, dealing: retired }, last);
}

/** The retired dealing as it would sign again. It stays retired unless k of its holders have reported that they keep their shares. */
function reinstate(record: KeyRecord, dealing: DealingRecord): DealingRecord {
  const { retiredBy: _retiredBy, ...rest } = dealing;
  const { hash, parties, threshold, erased } = dealing;
  const causes = new Set([hash, record.destructions.at(-1)]);
  const holders = dealing.holders.filter((party) => !erased.has(party));
  const keeping = holders.filter((party) =>
    record.retentions.some(({ node, id }) => node === parties[party - 1] && causes.has(id)),
  );
  const isBeforeRestore = dealingsOf(record).some(
    ({ base, isRestored, state }) => base === hash && isRestored && wasActivated(state),
  );
  const isKept = isBeforeRestore && keeping.length >= threshold;
  return isKept ? { ...rest, state: "active", holders, lost: [] } : dealing;
}

/** Makes `next` the signing dealing, and ends all open changes. */
function makeSigning(before: KeyRecord, next: DealingRecord): KeyRecord {
  const others = dealingsOf(before).filter(({ hash }) => hash !== next.hash);
  return endChanges({ ...before, proposal: next.proposal, dealing: next, others }, ({ dealing }) =>
    dealing === next.hash ? "it is done" : supersededReason,
  );
}
