/**
 * @module One sharing of a key among its parties, and the rules for the parties' events on it. The first
 * dealing and later ones follow the same rules, with different event names.
 */
import type { Proposal, ReadyEvent } from "../streams/key-event.js";
import type { KeyEvent, KeyProposed } from "../streams/keys.js";
import type { KeyRedealt } from "../streams/redeals.js";
import type { KeyRefreshed, RefreshedRejected } from "../streams/refreshes.js";
import { conflict, unauthorised, type KeyRefusal } from "./refusal.js";

/** `retired`: a later dealing has replaced it, and its holders erase their shares. */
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
  /** The origin: key generation, a redeal from k shares, or a refresh by the holders. */
  readonly kind: Dealing["type"];
  /** 0, 1, 2 …; unique among a key's dealings, including abandoned ones. */
  readonly epoch: number;
  /** Hash of the dealing that this one derives from. Undefined for a key's first dealing. */
  readonly base: string | undefined;
  /** It was restored from a backup, without the approval of the holders of `base`. */
  readonly isRestored: boolean;
  readonly state: DealingState;
  /** The kind of dealing that replaced it, once it is retired. */
  readonly retiredBy?: DealingRecord["kind"];
  readonly proposal: Proposal;
  readonly threshold: number;
  /** Node names; party i is the i-th. */
  readonly parties: readonly string[];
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
  /** Parties that have seen the activation and read their shares back from disk. */
  readonly confirmed: ReadonlySet<number>;
  readonly erased: ReadonlySet<number>;
  /** Nodes that an approved redeal has declared lost. Their erasure is not awaited. */
  readonly lost: readonly string[];
}

/** The dealers whose sub-shares a party reports as missing or invalid. */
export interface Complaint {
  readonly missing: readonly number[];
  readonly wrong: readonly number[];
}

function complaintOf({ missing = [], wrong = [] }: RefreshedRejected): Complaint {
  return { missing, wrong };
}

/** The event that starts a dealing and carries its public record. */
export type Dealing = KeyProposed | KeyRedealt | KeyRefreshed;

/**
 * The dealing hash that a request must name beside the epoch; only refreshed dealings need one. A client other
 * than the dealer, colluding with NATS, could make a node accept two dealings with one epoch. The node's
 * shares from one would then look invalid under the other.
 */
export function requestedDealing({
  proposal,
  hash,
}: Pick<DealingRecord, "proposal" | "hash">): string | undefined {
  return "refresh" in proposal ? hash : undefined;
}

export function isDealing(event: { readonly type: string }): event is Dealing {
  return event.type === "proposed" || event.type === "redealt" || event.type === "refreshed";
}

export type PartyKeyEvent = Extract<KeyEvent, { party: number }>;

/** The type of a party's event, independent of the kind of dealing. */
export type PartyEventType =
  | "ready"
  | "accepted"
  | "rejected"
  | "zone-known"
  | "confirmed"
  | "erased";

const partyEventTypes = {
  ready: "ready",
  accepted: "accepted",
  rejected: "rejected",
  "zone-known": "zone-known",
  erased: "erased",
  "redealt-ready": "ready",
  "redealt-accepted": "accepted",
  "redealt-rejected": "rejected",
  "redealt-confirmed": "confirmed",
  "redealt-erased": "erased",
  "refreshed-accepted": "accepted",
  "refreshed-rejected": "rejected",
  "refreshed-confirmed": "confirmed",
  "refreshed-erased": "erased",
} as const satisfies Record<PartyKeyEvent["type"], PartyEventType>;

export function partyEventTypeOf({ type }: Pick<PartyKeyEvent, "type">): PartyEventType {
  return partyEventTypes[type];
}

export function newDealing(
  proposal: Dealing,
  hash: string,
  base?: string,
  isRestored: boolean = false,
): DealingRecord {
  const { type, epoch, threshold, parties } = proposal;
  return {
    hash,
    kind: type,
    epoch,
    base,
    isRestored,
    state: "proposed",
    proposal,
    threshold,
    parties,
    ready: new Map(),
    accepted: new Set(),
    rejected: new Map(),
    knowZone: new Set(),
    complaints: new Map(),
    holders: [],
    confirmed: new Set(),
    erased: new Set(),
    lost: [],
  };
}

/** The dealing after a party's event. Returns the same object if the event is legal but changes nothing. */
export function afterParty(
  dealing: DealingRecord,
  key: { readonly isDestroyed: boolean; readonly wasDestroyed: boolean },
  event: PartyKeyEvent,
): DealingRecord | KeyRefusal {
  const { party, node } = event;
  const { state, epoch, parties, accepted, rejected, ready, holders, confirmed, erased } = dealing;
  const hasEnded = state === "abandoned" || state === "retired";
  if (parties[party - 1] !== node) return unauthorised(`${node} is not party ${party} of this key`);
  const eventType = partyEventTypeOf(event);
  if (eventType === "erased") {
    // The node saw the dealing fail, whatever the log says now, so no activation may count on it.
    const hasGivenUp = epoch > 0 && !confirmed.has(party);
    // A receipt may also arrive after the key was revived.
    const isLive = !hasEnded && !key.isDestroyed;
    if (isLive && (hasGivenUp || key.wasDestroyed) && !erased.has(party)) {
      return {
        ...dealing,
        accepted: without(accepted, party),
        holders: holders.filter((one) => one !== party),
        rejected: new Map([...rejected, [party, "it has erased its share"]]),
        erased: new Set([...erased, party]),
      };
    }
    // A party that has withdrawn in time may erase its share in any state of the key.
    if (erased.has(party)) return dealing;
    if (isLive && !rejected.has(party)) return conflict(`the key is ${state}`);
    return { ...dealing, erased: new Set([...erased, party]) };
  }
  // A late event on a dealing that is over changes nothing, and is not misbehaviour: it was
  // in flight when the decision was stored. Events on a destroyed key count, because it may be revived.
  if (hasEnded) return dealing;
  if (eventType === "zone-known") {
    return dealing.knowZone.has(party)
      ? dealing
      : { ...dealing, knowZone: new Set([...dealing.knowZone, party]) };
  }
  if (eventType === "confirmed") {
    if (!holders.includes(party)) return conflict(`party ${party} holds no active share`);
    return confirmed.has(party)
      ? dealing
      : { ...dealing, confirmed: new Set([...confirmed, party]) };
  }
  // A holder's withdrawal after the activation is also just a late event.
  if (holders.includes(party)) return dealing;
  if ("sealingKey" in event) {
    return state === "active"
      ? dealing
      : { ...dealing, ready: new Map([...ready, [party, event]]) };
  }
  if ("reason" in event) {
    const reasons = new Map([...rejected, [party, event.reason] as const]);
    const complaints =
      event.type === "refreshed-rejected"
        ? new Map([...dealing.complaints, [party, complaintOf(event)] as const])
        : dealing.complaints;
    return { ...dealing, accepted: without(accepted, party), rejected: reasons, complaints };
  }
  if (rejected.has(party)) return conflict(`party ${party} has rejected its share before`);
  if (erased.has(party)) return dealing;
  return {
    ...dealing,
    accepted: new Set([...accepted, party]),
    // If the minimum is below the number of parties, a party may accept late. It then holds a share and may
    // sign.
    holders: state === "active" ? ascending([...holders, party]) : holders,
  };
}

function without(parties: ReadonlySet<number>, party: number): Set<number> {
  return new Set([...parties].filter((one) => one !== party));
}

/** The nodes that may still store a share of this dealing, whether it is active or not. */
export function nodesWithShare(dealing: DealingRecord): string[] {
  const { parties, accepted, holders, erased, lost } = dealing;
  return parties.filter((node, index) => {
    const party = index + 1;
    const has = accepted.has(party) || holders.includes(party);
    return has && !erased.has(party) && !lost.includes(node);
  });
}

/** The nodes that have not confirmed that their shares are on disk. Older shares are kept until all have. */
export function unconfirmedNodes({ epoch, parties, confirmed }: DealingRecord): string[] {
  return epoch === 0 ? [] : parties.filter((_, i) => !confirmed.has(i + 1));
}

export function ascending(parties: Iterable<number>): number[] {
  return [...parties].toSorted((a, b) => a - b);
}
