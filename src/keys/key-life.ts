/**
 * @module The rules of a key's life: a state and an event in, the next state or a refusal out. Pure,
 * and the only place that decides: nodes, clients and auditors apply the same events by these rules,
 * so they agree on every key without asking anybody. What they read may differ only in what no rule
 * looks at, such as other parties' `ready`.
 */
import type { Cluster } from "../identity/cluster.js";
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
  wordOf,
  type DealingRecord,
  type PartyKeyEvent,
} from "./dealing.js";
import { recordBackup, type BackupRecord } from "./backups.js";
import { destroy, later, retain, revive, type Retention } from "./destruction.js";
import { policyFault } from "./policy.js";
import { advanceRedeal, fallBack, isRedealStep, type RedealRecord } from "./redeal-life.js";
import { advanceRefresh, isRefreshStep, type RefreshRecord } from "./refresh-life.js";
import { baseless, conflict, isRefusal, stranger, type KeyRefusal } from "./refusal.js";

export type { BackupRecord } from "./backups.js";
export type { DealingRecord } from "./dealing.js";
export type { RedealRecord } from "./redeal-life.js";
export type { RefreshRecord } from "./refresh-life.js";
export { isRefusal, type KeyRefusal } from "./refusal.js";

export const keyStates = ["proposed", "active", "abandoned", "destroyed"] as const;
export type KeyState = (typeof keyStates)[number];

/** What the stream says of one key. Plain data, never changed: each event makes a new one. */
export interface KeyRecord {
  readonly keyId: string;
  /** Hash of its first proposal: names the key in every client's decision on it. */
  readonly hash: string;
  /** RFC 3339, by its first dealer's clock. */
  readonly createdAt: string;
  /** The public record of `dealing`. */
  readonly proposal: Proposal;
  /**
   * The proposer may use the token. Nodes accept nothing else; one who has left the token since
   * proposed rightly if enough nodes accepted then.
   */
  readonly isAuthorised: boolean;
  readonly state: KeyState;
  /** The names that it goes by now. */
  readonly label: string;
  /** CKA_ID, lower-case hex. */
  readonly id: string;
  /** The public half's own names; those that are absent it shares with the private one. */
  readonly publicNames: { readonly label?: string; readonly id?: string };
  readonly isPublicRemoved: boolean;
  /** Of a session key: the program and session that it belongs to. */
  readonly owner: string | undefined;
  /** It is or was a session key. Releases up to 0.2.0 take it for one even after it has become permanent. */
  readonly wasBound: boolean;
  /** The clients for whom it is gone already. */
  readonly letGo: ReadonlySet<string>;
  /** When any client of the token destroys it, as a session key or because it was let go. */
  readonly ends: string | undefined;
  /** Only a node's administrator erases its share, also after `destroyed`. */
  readonly isUndestroyable: boolean;
  /** Hash of the newest decision on the key's lifetime, at first of its proposal. A `destroyed` event names it. */
  readonly lastDecision: string;
  /** When a client last cancelled the key's deletion. A `let-go` with an earlier time was delayed on its way. */
  readonly keptAt: string | undefined;
  /** Hashes of the `destroyed` events that counted, the newest last. */
  readonly destructions: readonly string[];
  /** The client that last destroyed the key, or tried to. Nodes of release 0.2.0 also obey a destruction that is stale. */
  readonly destroyer: string | undefined;
  readonly retentions: readonly Retention[];
  /** The one that signs: of those that became active, the newest. */
  readonly dealing: DealingRecord;
  /** All others, by epoch: those before it, those that were given up, and one that is being dealt. */
  readonly others: readonly DealingRecord[];
  /** The highest epoch that a client has claimed for a dealing without having the key. */
  readonly claimedEpoch: number;
  /** Redeal requests, including ended ones. Of those that nobody approved, only each client's newest remain. */
  readonly redeals: readonly RedealRecord[];
  /** Attempts to refresh its shares, those that are over too. */
  readonly refreshes: readonly RefreshRecord[];
  /** Clients that can follow when its shares are refreshed: they have said so once. */
  readonly followers: ReadonlySet<string>;
  /** Files that custodians can open, the newest last. Each opens the key, whatever has become of its dealing. */
  readonly backups: readonly BackupRecord[];
}

export type Members = Pick<Cluster, "find" | "mayUse">;
/** What changes neither whether the key signs nor who holds it. */
type Care =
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

/** Records from before proposals said when they expire. */
const unstatedLifetimeMs = 120_000;

/** From when on a proposal that is not active is nobody's: any client of the token may abandon it. */
export function expiryOf({ expires, time }: Proposal): number {
  return expires === undefined ? Date.parse(time) + unstatedLifetimeMs : Date.parse(expires);
}

/**
 * The key after an event whose sender is verified. The same object when the event is legal but says
 * nothing new. `hash`: of the event's message.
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
  if (before === undefined) return baseless();
  if ("party" in event) return byParty(before, event);
  if (isRedealStep(event)) return advanceRedeal(members, before, event, hash);
  if (isRefreshStep(event)) return advanceRefresh(before, event, hash);
  if (event.type === "backed-up") return recordBackup(before, event);
  if (event.type === "node-settings") return baseless();
  if ("node" in event) return retain(before, event);
  return event.proposal === before.hash ? decide(members, before, event, hash) : baseless();
}

/** The key as the parties of one of its dealings see it: whether they sign with their shares of it, and by which record. */
export function recordIn(record: KeyRecord, dealing: DealingRecord): KeyRecord {
  if (dealing === record.dealing) return record;
  const { proposal, epoch } = dealing;
  // Who still has a share that a later one has replaced answers those who ask for it.
  const state = dealing.state === "retired" ? "active" : dealing.state;
  return {
    ...record,
    dealing,
    proposal,
    // A later one is dealt by who had the holders' approval, whatever else he may do.
    isAuthorised: record.isAuthorised || epoch > 0,
    state: isDead(record) ? record.state : state,
  };
}

/** The same for the dealing whose proposal has this hash. */
export function recordInDealing(record: KeyRecord, hash: string): KeyRecord | undefined {
  const dealing = dealingsOf(record).find((one) => one.hash === hash);
  return dealing && recordIn(record, dealing);
}

/** Its dealings, by epoch. */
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

function byParty(before: KeyRecord, event: PartyKeyEvent): KeyRecord | KeyRefusal {
  const dealings = dealingsOf(before);
  const dealing = dealings.find(({ hash }) => hash === event.proposal);
  if (dealing === undefined) return baseless();
  if (!isSaidOf(dealing, event)) {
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
    // From now on nobody needs what came before it.
    const isPast = isSettled && one.epoch < next.epoch && one.state === "active";
    return isPast ? { ...one, state: "retired", retiredBy: next.kind } : one;
  });
  const present = after.find(({ hash }) => hash === before.dealing.hash) ?? before.dealing;
  const now = { ...before, dealing: present, others: after.filter((one) => one !== present) };
  return present.holders.length < present.threshold ? fallBack(now) : now;
}

/**
 * Each kind of dealing has words of its own, for earlier releases to skip those that they do not know. That a share is
 * gone is said in the words of what took its place.
 */
function isSaidOf({ kind }: DealingRecord, event: PartyKeyEvent): boolean {
  // That came later, and has one name for all.
  if (event.type === "zone-known") return true;
  const [first] = event.type.split("-");
  const spokenOf = first === event.type ? "proposed" : first;
  return spokenOf === kind || (wordOf(event) === "erased" && spokenOf !== "proposed");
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
      return stranger(`${event.client} may not use token ${proposal.token}`);
    }
    if (event.type === "destroyed") return destroy(before, event, hash);
    if (event.type === "revived") return revive(before, event, hash);
    // What belongs to a key from its first moment on is said before it is active.
    const isEarly = ["public-relabelled", "bound", "undestroyable"].includes(event.type);
    if (state !== "active" && !(state === "proposed" && isProposer && isEarly)) {
      return conflict(`the key is ${state}`);
    }
    return careFor(before, event, hash);
  }
  if (event.type === "abandoned") {
    const isOverdue =
      Date.parse(event.time) >= expiryOf(proposal) && members.mayUse(event.client, proposal.token);
    if (!isProposer && !isOverdue) {
      return stranger(
        `only ${proposal.client}, which proposed the key, may abandon it before the proposal expires`,
      );
    }
    if (state === "abandoned") return before;
    return state === "proposed"
      ? { ...before, state: "abandoned", dealing: { ...dealing, state: "abandoned" } }
      : conflict(`the key is ${state}`);
  }
  if (!isProposer)
    return stranger(`only ${proposal.client}, which proposed the key, may activate it`);
  if (state !== "proposed") return conflict(`the key is ${state}`);
  const isBacked = event.accepted.every((party) => dealing.accepted.has(party));
  if (!isBacked || event.accepted.length < proposal.minimum) {
    return conflict("fewer parties accepted than the proposal requires");
  }
  // Who accepted while the dealer decided holds a share like the others.
  const holders = ascending(dealing.accepted);
  return { ...before, state: "active", dealing: { ...dealing, state: "active", holders } };
}

function careFor(before: KeyRecord, event: Care, hash: string): KeyRecord | KeyRefusal {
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
      // Nobody makes a session key of one that others may rely on.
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
      // Who lets go later does not put off what the first one said.
      const isFirst = ends === undefined || event.ends < ends;
      const all = new Set([...letGo, event.client]);
      return { ...before, letGo: all, ends: isFirst ? event.ends : ends, lastDecision: hash };
    }
    case "kept": {
      // The broker may deliver the `let-go` that it cancels only later.
      const kept = { ...before, keptAt: later(keptAt, event.time) };
      if (letGo.size === 0) return kept;
      return { ...kept, letGo: new Set(), ends: undefined, lastDecision: hash };
    }
  }
}

export function isDead({ state }: Pick<KeyRecord, "state">): boolean {
  return state === "abandoned" || state === "destroyed";
}
