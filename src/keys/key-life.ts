/**
 * @module The key life cycle as a pure state machine: a record and an event give the next record or a refusal.
 * Nodes, clients and auditors all apply these rules to the same events, so they agree on every key without
 * coordination. A reader may skip only events that no rule depends on, such as other parties' `ready`.
 */
import type { Proposal } from "../streams/key-event.js";
import {
  neverEnds,
  type KeyBound,
  type KeyEvent,
  type KeyKept,
  type KeyLetGo,
  type KeyProposed,
  type KeyRelabelled,
  type PublicRelabelled,
  type PublicRemoved,
} from "../streams/keys.js";
import type { KeyBackedUp } from "../streams/backups.js";
import { settingsKey, type KeyUndestroyable } from "../streams/erasures.js";
import type { RedealEvent } from "../streams/redeals.js";
import type { RefreshEvent } from "../streams/refreshes.js";
import {
  afterParty,
  ascending,
  newDealing,
  partyEventTypeOf,
  type DealingRecord,
  type PartyKeyEvent,
} from "./dealing.js";
import { recordBackup } from "./backups.js";
import type { KeyRecord, Members } from "./key-record.js";
import { destroy, later, retain, revive } from "./destruction.js";
import { policyFault } from "./policy.js";
import { advanceRedeal, fallBack, isRedealStep } from "./redeal-life.js";
import { advanceRefresh, isRefreshStep } from "./refresh-life.js";
import { unknownProposal, conflict, isRefusal, unauthorised, type KeyRefusal } from "./refusal.js";

export type { DealingRecord } from "./dealing.js";
export { isRefusal, type KeyRefusal } from "./refusal.js";

/** Events that change neither whether the key signs nor which nodes hold it. */
type AttributeEvent =
  | KeyRelabelled
  | PublicRelabelled
  | PublicRemoved
  | KeyBound
  | KeyLetGo
  | KeyKept
  | KeyUndestroyable;
type Decision = Exclude<
  KeyEvent,
  { node: string } | KeyProposed | KeyBackedUp | RedealEvent | RefreshEvent
>;

/** Applies to old proposals, which have no `expires` field. */
const unstatedLifetimeMs = 120_000;

/** The time from which any client of the token may abandon a proposal that is not active. */
export function expiryOf({ expires, time }: Proposal): number {
  return expires === undefined ? Date.parse(time) + unstatedLifetimeMs : Date.parse(expires);
}

/**
 * The key after an event whose sender is verified. Returns the same object if the event is legal but changes
 * nothing. `hash` is the hash of the event's message.
 */
export function advanceKey(
  members: Members,
  before: KeyRecord | undefined,
  event: KeyEvent,
  hash: string,
): KeyRecord | KeyRefusal {
  if (event.type === "proposed") {
    return before === undefined ? propose(members, event, hash) : conflict("the key id is taken");
  }
  if (before === undefined) return unknownProposal();
  if ("party" in event) return applyPartyEvent(before, event);
  if (isRedealStep(event)) return advanceRedeal(members, before, event, hash);
  if (isRefreshStep(event)) return advanceRefresh(before, event, hash);
  if (event.type === "backed-up") return recordBackup(before, event);
  if (event.type === "node-settings") return unknownProposal();
  if ("node" in event) return retain(before, event);
  return event.proposal === before.hash ? decide(members, before, event, hash) : unknownProposal();
}

/** The key as the parties of one of its dealings see it: with that dealing's state and public record. */
export function recordIn(record: KeyRecord, dealing: DealingRecord): KeyRecord {
  if (dealing === record.dealing) return record;
  const { proposal, epoch } = dealing;
  // A node that still has a replaced share answers requests for it.
  const state = dealing.state === "retired" ? "active" : dealing.state;
  return {
    ...record,
    dealing,
    proposal,
    // A later dealing needed the holders' approval, so its dealer's token rights do not matter.
    isAuthorised: record.isAuthorised || epoch > 0,
    state: isDead(record) ? record.state : state,
  };
}

/** Like `recordIn`, for the dealing with this proposal hash. */
export function recordInDealing(record: KeyRecord, hash: string): KeyRecord | undefined {
  const dealing = dealingsOf(record).find((one) => one.hash === hash);
  return dealing && recordIn(record, dealing);
}

/** All dealings of the key, by epoch. */
export function dealingsOf({ dealing, others }: KeyRecord): DealingRecord[] {
  return [dealing, ...others].toSorted((one, other) => one.epoch - other.epoch);
}

function propose(members: Members, event: KeyProposed, hash: string): KeyRecord | KeyRefusal {
  if (event.key === settingsKey) return conflict("the key id is reserved");
  const parties = event.parties.length;
  const unknown = event.parties.find((node) => members.find("node", node) === undefined);
  if (unknown !== undefined) return conflict(`the cluster has no node ${unknown}`);
  if (event.verificationKeys !== undefined && event.verificationKeys.length !== parties) {
    return conflict("it does not have one verification key per party");
  }
  if (event.threshold > parties || event.minimum < event.threshold || event.minimum > parties) {
    return conflict("its threshold, minimum and number of parties are inconsistent");
  }
  const fault = policyFault(event.encodings, event.zone);
  if (fault !== undefined) return conflict(fault);
  return {
    keyId: event.key,
    hash,
    createdAt: event.time,
    proposal: event,
    isAuthorised: members.mayUse(event.client, event.token),
    state: "proposed",
    label: event.label,
    id: event.id,
    publicNames: {},
    isPublicRemoved: false,
    owner: undefined,
    wasBound: false,
    letGo: new Set(),
    ends: undefined,
    isUndestroyable: false,
    lastDecision: hash,
    keptAt: undefined,
    destructions: [],
    destroyer: undefined,
    retentions: [],
    dealing: newDealing(event, hash),
    others: [],
    claimedEpoch: 0,
    redeals: [],
    refreshes: [],
    followers: new Set(),
    backups: [],
  };
}

function applyPartyEvent(before: KeyRecord, event: PartyKeyEvent): KeyRecord | KeyRefusal {
  const dealings = dealingsOf(before);
  const dealing = dealings.find(({ hash }) => hash === event.proposal);
  if (dealing === undefined) return unknownProposal();
  if (!appliesTo(dealing, event)) {
    return conflict(`${event.type} does not apply to epoch ${dealing.epoch}`);
  }
  const isDestroyed = before.state === "destroyed";
  const wasDestroyed = before.destroyer !== undefined;
  const next = afterParty(dealing, { isDestroyed, wasDestroyed }, event);
  if (isRefusal(next)) return next;
  if (next === dealing) return before;
  const isSettled = next.state === "active" && next.confirmed.size === next.parties.length;
  const after = dealings.map((one): DealingRecord => {
    if (one === dealing) return next;
    // All parties have confirmed the new dealing, so earlier ones are no longer needed.
    const isPast = isSettled && one.epoch < next.epoch && one.state === "active";
    return isPast ? { ...one, state: "retired", retiredBy: next.kind } : one;
  });
  const present = after.find(({ hash }) => hash === before.dealing.hash) ?? before.dealing;
  const now = { ...before, dealing: present, others: after.filter((one) => one !== present) };
  return present.holders.length < present.threshold ? fallBack(now) : now;
}

/**
 * Whether the event type applies to this kind of dealing. Each kind has its own event types, so that earlier
 * releases can skip unknown ones. An erasure uses the event type of the dealing that replaced the share.
 */
function appliesTo({ kind }: DealingRecord, event: PartyKeyEvent): boolean {
  // This event was added later, and has one name for all kinds.
  if (event.type === "zone-known") return true;
  const [first] = event.type.split("-");
  const eventKind = first === event.type ? "proposed" : first;
  return eventKind === kind || (partyEventTypeOf(event) === "erased" && eventKind !== "proposed");
}

function decide(
  members: Members,
  before: KeyRecord,
  event: Decision,
  hash: string,
): KeyRecord | KeyRefusal {
  const { proposal, state, dealing } = before;
  const isProposer = event.client === proposal.client;
  if (event.type !== "activated" && event.type !== "abandoned") {
    if (!members.mayUse(event.client, proposal.token)) {
      return unauthorised(`${event.client} may not use token ${proposal.token}`);
    }
    if (event.type === "destroyed") return destroy(before, event, hash);
    if (event.type === "revived") return revive(before, event, hash);
    // The proposer sets attributes that must hold from the start before it activates the key.
    const isEarly = ["public-relabelled", "bound", "undestroyable"].includes(event.type);
    if (state !== "active" && !(state === "proposed" && isProposer && isEarly)) {
      return conflict(`the key is ${state}`);
    }
    return applyAttribute(before, event, hash);
  }
  if (event.type === "abandoned") {
    const isOverdue =
      Date.parse(event.time) >= expiryOf(proposal) && members.mayUse(event.client, proposal.token);
    if (!isProposer && !isOverdue) {
      return unauthorised(
        `only ${proposal.client}, which proposed the key, may abandon it before the proposal expires`,
      );
    }
    if (state === "abandoned") return before;
    return state === "proposed"
      ? { ...before, state: "abandoned", dealing: { ...dealing, state: "abandoned" } }
      : conflict(`the key is ${state}`);
  }
  if (!isProposer)
    return unauthorised(`only ${proposal.client}, which proposed the key, may activate it`);
  if (state !== "proposed") return conflict(`the key is ${state}`);
  const isBacked = event.accepted.every((party) => dealing.accepted.has(party));
  if (!isBacked || event.accepted.length < proposal.minimum) {
    return conflict("fewer parties accepted than the proposal requires");
  }
  // A party that accepted while the dealer was deciding is also a holder.
  const holders = ascending(dealing.accepted);
  return { ...before, state: "active", dealing: { ...dealing, state: "active", holders } };
}

function applyAttribute(
  before: KeyRecord,
  event: AttributeEvent,
  hash: string,
): KeyRecord | KeyRefusal {
  const { label, id, publicNames, owner, letGo, ends, state, keptAt } = before;
  switch (event.type) {
    case "relabelled":
      return { ...before, label: event.label ?? label, id: event.id ?? id };
    case "public-relabelled": {
      const names = {
        ...(event.label === undefined ? {} : { label: event.label }),
        ...(event.id === undefined ? {} : { id: event.id }),
      };
      return { ...before, publicNames: { ...publicNames, ...names } };
    }
    case "public-removed":
      return before.isPublicRemoved ? before : { ...before, isPublicRemoved: true };
    case "undestroyable":
      if (state !== "proposed") return conflict(`the key is ${state}`);
      return { ...before, isUndestroyable: true };
    case "bound":
      // An active key that others may rely on must not become a session key.
      if (state === "active" && owner !== event.owner)
        return conflict("the key does not belong to that PKCS#11 session");
      if (event.ends === neverEnds) {
        return { ...before, owner: undefined, ends: undefined, lastDecision: hash };
      }
      return {
        ...before,
        owner: event.owner,
        wasBound: true,
        ends: event.ends,
        lastDecision: hash,
      };
    case "let-go": {
      if (owner !== undefined) return conflict("the key is a session key");
      if (later(keptAt, event.time) !== event.time) return before;
      // A later `let-go` does not postpone the deletion.
      const isFirst = ends === undefined || event.ends < ends;
      const all = new Set([...letGo, event.client]);
      return { ...before, letGo: all, ends: isFirst ? event.ends : ends, lastDecision: hash };
    }
    case "kept": {
      // NATS may deliver the `let-go` that this event cancels after it.
      const kept = { ...before, keptAt: later(keptAt, event.time) };
      if (letGo.size === 0) return kept;
      return { ...kept, letGo: new Set(), ends: undefined, lastDecision: hash };
    }
  }
}

export function isDead({ state }: Pick<KeyRecord, "state">): boolean {
  return state === "abandoned" || state === "destroyed";
}
