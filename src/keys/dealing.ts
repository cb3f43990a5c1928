/** @module One sharing of a key among its parties, and the rules for the parties' events on it. */
import type { JointPurpose } from "../streams/wire/joint.js";
import { unknownField, type Proposal, type ReadyEvent } from "../streams/wire/key-event.js";
import {
  isKeyEventType,
  kindOf,
  stepOf,
  type ChangeKind,
  type KeyEvent,
  type StepEvent,
} from "../streams/wire/keys.js";
import { ascending } from "../base/util/threshold.js";
import { conflict, unauthorised, type KeyRefusal } from "./refusal.js";

/** `retired`: a later dealing has replaced it, and its holders erase their shares once a successor is proved. */
export type DealingState = "proposed" | "active" | "retired" | "abandoned";

/** Whether a dealing signs now or has signed. `undefined` stands for a dealing that is not recorded. */
export function wasActivated(state: DealingState | undefined): boolean {
  return state === "active" || state === "retired";
}

/**
 * One sharing of a key among its parties. A redeal keeps the key, even if the parties change. Shares and their
 * verification values belong to one dealing.
 */
export interface DealingRecord {
  /** Hash of the proposal message. It identifies the dealing in later events and in storage. */
  readonly hash: string;
  readonly kind: JointPurpose;
  /** The kind of change that has produced it: `joint`, or else the same as `kind`. */
  readonly protocol: ChangeKind;
  /** 0, 1, 2 …; unique among a key's dealings, including abandoned ones. */
  readonly epoch: number;
  /** How many refreshed dealings the key has had up to this epoch, including abandoned ones. */
  readonly refreshes: number;
  /** Hash of the nearest recorded dealing that this one derives from. Undefined for a key's first dealing. */
  readonly base: string | undefined;
  /** It was restored from a backup, without the approval of the holders of `base`. */
  readonly isRestored: boolean;
  readonly state: DealingState;
  /** The kind of dealing that replaced it, once it is retired. */
  readonly retiredBy?: JointPurpose;
  readonly proposal: Proposal;
  /** The capabilities that a holder needs. An unknown field of this record or of its base counts as one. */
  readonly requires: readonly string[];
  readonly threshold: number;
  /** Node names; party i is the i-th. */
  readonly parties: readonly string[];
  /** The parties that took no part in a joint generation. */
  readonly absent: readonly string[];
  /** Each party's newest `ready`. */
  readonly ready: ReadonlyMap<number, ReadyEvent>;
  readonly accepted: ReadonlySet<number>;
  /** Party → the reason for its rejection, which is final. */
  readonly rejected: ReadonlyMap<number, string>;
  /** Parties that enforce the key's zone restriction, if it has one. */
  readonly knowZone: ReadonlySet<number>;
  /** For a refresh: party → its complaint about the dealers' sub-shares. */
  readonly complaints: ReadonlyMap<number, Complaint>;
  /** Parties that hold a share of the activated dealing, ascending. */
  readonly holders: readonly number[];
  /** `holders`, and those that have since reported an erasure. */
  readonly everHolders: readonly number[];
  /** Parties that have seen the activation and read their shares back from disk. */
  readonly confirmed: ReadonlySet<number>;
  /** Party → the proof in its `joint-confirmed` or `share-proved`, which `settlement.ts` verifies. */
  readonly proofs: ReadonlyMap<number, string>;
  /** Party → the hash of its backup envelope. */
  readonly envelopes: ReadonlyMap<number, string>;
  readonly erased: ReadonlySet<number>;
  /** Nodes that an approved redeal has declared lost. Their erasure is not awaited. */
  readonly lost: readonly string[];
}

/** The dealers whose sub-shares a party reports as missing or invalid. */
interface Complaint {
  readonly missing: readonly number[];
  readonly wrong: readonly number[];
}

/** The event that starts a dealing and carries its public record. */
export type Dealing = StepEvent<"deal">;
export type PartyKeyEvent = Extract<KeyEvent, { party: number }>;
export type PartyStep = ReturnType<typeof stepOf<PartyKeyEvent["type"]>>;

/**
 * The dealing hash that a request must name beside the epoch; only refreshed and joint dealings need one. A client other
 * than the dealer, colluding with NATS, could make a node accept two dealings with one epoch. The node's
 * shares from one would then look invalid under the other.
 */
export function requestedDealing({
  proposal,
  hash,
}: Pick<DealingRecord, "proposal" | "hash">): string | undefined {
  return "refresh" in proposal || "joint" in proposal ? hash : undefined;
}

export function isDealing(event: { readonly type: string }): event is Dealing {
  return isKeyEventType(event.type) && stepOf({ type: event.type }) === "deal";
}

/** Whether a key's first proposal leaves its public values to a joint generation, whose dealing replaces it. */
export function isBlank(proposal: Proposal): boolean {
  const { requires = [], epoch, public: values } = proposal;
  const isFirst = epoch === 0 && !("joint" in proposal);
  return isFirst && values === undefined && requires.includes("dealerless");
}

/** Whether it is a joint dealing, or descends from one. */
export function needsResharing({ requires }: DealingRecord): boolean {
  return requires.includes("resharing");
}

/** A share's file is bound to its record's hash, which covers the request and so the base. No history can change this for a share. */
export function requiresRoundTags({ requires }: DealingRecord): boolean {
  return requires.includes("round-tags");
}

/** Nodes confirm every dealing except a first one that a client dealt. */
export function isConfirmable({ protocol }: DealingRecord): boolean {
  return protocol !== "generation";
}

/** The kind whose wire name a party uses for this step. Only the confirmation of joint dealings has a field for a proof. */
export function protocolOf(dealing: DealingRecord, step: PartyStep): ChangeKind {
  return step === "confirm" && needsResharing(dealing) ? "joint" : dealing.protocol;
}

export function newDealing(proposal: Dealing, hash: string, base?: DealingRecord): DealingRecord {
  const { epoch, threshold, parties, requires = [] } = proposal;
  const field: string | undefined = Reflect.get(proposal, unknownField);
  const own = [...requires];
  if (proposal.roundTags) own.push("round-tags");
  if (field !== undefined) own.push(`field ${field}`);
  return {
    hash,
    kind: proposal.type === "joint-recorded" ? proposal.purpose : kindOf(proposal),
    protocol: kindOf(proposal),
    epoch,
    refreshes: 0,
    base: base?.hash,
    isRestored: false,
    state: "proposed",
    proposal,
    requires: [...new Set([...(base?.requires ?? []), ...own])],
    threshold,
    parties,
    absent: [],
    ready: new Map(),
    accepted: new Set(),
    rejected: new Map(),
    knowZone: new Set(),
    complaints: new Map(),
    holders: [],
    everHolders: [],
    confirmed: new Set(),
    proofs: new Map(),
    envelopes: new Map(),
    erased: new Set(),
    lost: [],
  };
}

/** The dealing after a party's event. Returns the same object if the event is legal but changes nothing. */
/** The dealing after an event of one of its parties, or the refusal of that event. */
export function afterParty(
  dealing: DealingRecord,
  key: { readonly isDestroyed: boolean; readonly wasDestroyed: boolean },
  event: PartyKeyEvent,
): DealingRecord | KeyRefusal {
  const { party, node } = event;
  const { state, epoch, parties, accepted, rejected, ready, holders, confirmed, erased } = dealing;
  const kind = kindOf(event);
  const step = stepOf(event);
  // A receipt has the wire name of the later dealing that replaced the share.
  const isGeneral = kind === "key" || (step === "erase" && kind !== "generation");
  if (isBlank(dealing.proposal) || (!isGeneral && kind !== protocolOf(dealing, step))) {
    return conflict(`${event.type} does not apply to epoch ${epoch}`);
  }
  if (parties[party - 1] !== node) return unauthorised(`${node} is not party ${party} of this key`);
  const adding = (set: "knowZone" | "confirmed" | "erased" | "accepted"): DealingRecord =>
    dealing[set].has(party) ? dealing : { ...dealing, [set]: new Set(dealing[set]).add(party) };
  const withdrawal = (reason: string): Partial<DealingRecord> => ({
    accepted: new Set([...accepted].filter((one) => one !== party)),
    holders: holders.filter((one) => one !== party),
    rejected: new Map(rejected).set(party, reason),
  });
  const hasEnded = state === "abandoned" || state === "retired";
  if (step === "erase") {
    if (hasEnded || key.isDestroyed || erased.has(party)) return adding("erased");
    // An unconfirmed party saw the dealing fail, whatever the log says now, so no activation may count on it.
    // A receipt may also arrive after the key was revived.
    if ((epoch > 0 && !confirmed.has(party)) || key.wasDestroyed) {
      return { ...adding("erased"), ...withdrawal("it has erased its share") };
    }
    return rejected.has(party) ? adding("erased") : conflict(`the key is ${state}`);
  }
  // A late event was in flight, and is not misbehaviour. Events on a destroyed key count, because it may be revived.
  if (hasEnded) return dealing;
  if (dealing.absent.includes(node)) return unauthorised(`${node} took no part in the generation`);
  if (step === "enforce-zone") return adding("knowZone");
  if (step === "confirm" || step === "prove") {
    if (!holders.includes(party)) return conflict(`party ${party} holds no active share`);
    // Rules depend on the proofs of such a dealing, so all releases must see the same ones.
    if (step === "prove" && needsResharing(dealing)) return conflict("it must confirm instead");
    const after = step === "confirm" ? adding("confirmed") : dealing;
    if (!("proof" in event) || dealing.proofs.has(party)) return after;
    return { ...after, proofs: new Map(dealing.proofs).set(party, event.proof) };
  }
  // A holder's withdrawal after the activation is also just a late event.
  if (holders.includes(party)) return dealing;
  if ("sealingKey" in event) {
    return state === "active" ? dealing : { ...dealing, ready: new Map(ready).set(party, event) };
  }
  if (event.type === "refreshed-rejected") {
    const { missing = [], wrong = [], reason } = event;
    const complaints = new Map(dealing.complaints).set(party, { missing, wrong });
    return { ...dealing, ...withdrawal(reason), complaints };
  }
  if ("reason" in event) return { ...dealing, ...withdrawal(event.reason) };
  if (rejected.has(party)) return conflict(`party ${party} has rejected its share before`);
  if (erased.has(party)) return dealing;
  if (event.type === "joint-accepted" && event.envelope !== undefined && !accepted.has(party)) {
    const envelopes = new Map(dealing.envelopes).set(party, event.envelope);
    return { ...adding("accepted"), envelopes };
  }
  // If the minimum is below the number of parties, a party may accept after the activation, and then sign.
  if (state !== "active") return adding("accepted");
  const everHolders = [...dealing.everHolders, party];
  return { ...adding("accepted"), holders: ascending([...holders, party]), everHolders };
}

export function holderNames({ parties, holders }: DealingRecord): string[] {
  return holders.flatMap((party) => parties[party - 1] ?? []);
}

/** The parties that missed the key's generation, and so never had a share of this dealing. */
export function neverHolders({ parties, everHolders }: DealingRecord): string[] {
  return parties.filter((_, i) => !everHolders.includes(i + 1));
}

export function receiverNames({ parties, absent }: DealingRecord): string[] {
  return parties.filter((node) => !absent.includes(node));
}

/** The nodes that may still store a share of this dealing, whether it is active or not. */
export function nodesWithShare(dealing: DealingRecord): string[] {
  const { parties, accepted, holders, erased, lost } = dealing;
  return parties.filter((node, index) => {
    const party = index + 1;
    // NATS can hide an acceptance, so every receiver of a joint dealing counts until it reports the erasure.
    const hasReceived = dealing.protocol === "joint" && !dealing.absent.includes(node);
    const has = hasReceived || accepted.has(party) || holders.includes(party);
    return has && !erased.has(party) && !lost.includes(node);
  });
}
