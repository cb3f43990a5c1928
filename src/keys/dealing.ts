/**
 * @module One sharing of a key among its parties, and what they may say of it. A key's first dealing and the later ones
 * live by the same rules; only the names of the events differ.
 */
import type { Proposal, ReadyEvent } from "../streams/key-event.js";
import type { KeyEvent, KeyProposed } from "../streams/keys.js";
import type { KeyRedealt } from "../streams/redeals.js";
import type { KeyRefreshed, RefreshedRejected } from "../streams/refreshes.js";
import { conflict, stranger, type KeyRefusal } from "./refusal.js";

/** `retired`: a later one is in its place, and its holders erase their shares. */
export type DealingState = "proposed" | "active" | "retired" | "abandoned";

/** Whether a dealing signs now or has signed. `undefined` stands for a dealing that is not recorded. */
export function wasActivated(state: DealingState | undefined): boolean {
  return state === "active" || state === "retired";
}

/**
 * One sharing of a key among its parties. A key may be dealt anew, to others even, and stays the key that it is; its
 * shares, and all that is checked by them, are of one dealing.
 */
export interface DealingRecord {
  /** Hash of the message that proposed it: stands for the dealing in every later event, and names what is kept of it. */
  readonly hash: string;
  /** How it came to be: by a dealer of a new key, by one who had k shares, or by its holders themselves. */
  readonly kind: Dealing["type"];
  /** 0, 1, 2 …; no two dealings of a key have the same, not even one that was given up. */
  readonly epoch: number;
  /** Hash of the dealing that it was made from. Undefined for a key's first dealing. */
  readonly base: string | undefined;
  /** It was made from a backup, without the approval of the holders of `base`. */
  readonly isRestored: boolean;
  readonly state: DealingState;
  /** What kind of dealing has taken its place, once it is retired. */
  readonly retiredBy?: DealingRecord["kind"];
  readonly proposal: Proposal;
  readonly threshold: number;
  /** Node names; party i is the i-th. */
  readonly parties: readonly string[];
  /** Each party's newest `ready`. */
  readonly ready: ReadonlyMap<number, ReadyEvent>;
  readonly accepted: ReadonlySet<number>;
  /** Party → why it does not take part, for good. */
  readonly rejected: ReadonlyMap<number, string>;
  /** Parties that keep to the key's zone, if it has one. */
  readonly knowZone: ReadonlySet<number>;
  /** Of shares that are refreshed: party → what it says of the dealers' pieces. */
  readonly complaints: ReadonlyMap<number, Complaint>;
  /** Parties that sign since it became active, ascending. */
  readonly holders: readonly number[];
  /** Parties that know it to be active, and have read their shares back from their disks. */
  readonly confirmed: ReadonlySet<number>;
  readonly erased: ReadonlySet<number>;
  /** Nodes that an approved re-deal has declared lost: nobody waits for what they erase. */
  readonly lost: readonly string[];
}

/** Dealers whose pieces did not come to a party, or were wrong, as it says. */
export interface Complaint {
  readonly missing: readonly number[];
  readonly wrong: readonly number[];
}

function complaintOf({ missing = [], wrong = [] }: RefreshedRejected): Complaint {
  return { missing, wrong };
}

/** What begins a dealing: its public record. */
export type Dealing = KeyProposed | KeyRedealt | KeyRefreshed;

/**
 * How a request names the dealing whose shares it asks for, beside the epoch. A client that has not dealt a key, and a
 * broker, could have a node accept two dealings under one number: what it signed with one would look wrong beside the other.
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

/** What a party says, whichever dealing it speaks of. */
export type Word = "ready" | "accepted" | "rejected" | "zone-known" | "confirmed" | "erased";

const words = {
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
} as const satisfies Record<PartyKeyEvent["type"], Word>;

export function wordOf({ type }: Pick<PartyKeyEvent, "type">): Word {
  return words[type];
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

/** The dealing after a party's event; the same object when that is legal but says nothing new. */
export function afterParty(
  dealing: DealingRecord,
  key: { readonly isDestroyed: boolean; readonly wasDestroyed: boolean },
  event: PartyKeyEvent,
): DealingRecord | KeyRefusal {
  const { party, node } = event;
  const { state, epoch, parties, accepted, rejected, ready, holders, confirmed, erased } = dealing;
  const isOver = state === "abandoned" || state === "retired";
  if (parties[party - 1] !== node) return stranger(`${node} is not party ${party} of this key`);
  const word = wordOf(event);
  if (word === "erased") {
    // It was shown that the dealing had failed, whatever is on record: no activation can count on it.
    const hasGivenUp = epoch > 0 && !confirmed.has(party);
    // A receipt may also arrive after the key was revived.
    const isLive = !isOver && !key.isDestroyed;
    if (isLive && (hasGivenUp || key.wasDestroyed) && !erased.has(party)) {
      return {
        ...dealing,
        accepted: without(accepted, party),
        holders: holders.filter((one) => one !== party),
        rejected: new Map([...rejected, [party, "it has erased its share"]]),
        erased: new Set([...erased, party]),
      };
    }
    // A party that has withdrawn in time erases, whatever becomes of the key.
    if (erased.has(party)) return dealing;
    if (isLive && !rejected.has(party)) return conflict(`the key is ${state}`);
    return { ...dealing, erased: new Set([...erased, party]) };
  }
  // A late event on a dealing that is over changes nothing, and is not misbehaviour: it was
  // in flight when the decision was stored. Events on a destroyed key count, because it may be revived.
  if (isOver) return dealing;
  if (word === "zone-known") {
    return dealing.knowZone.has(party)
      ? dealing
      : { ...dealing, knowZone: new Set([...dealing.knowZone, party]) };
  }
  if (word === "confirmed") {
    if (!holders.includes(party)) return conflict(`party ${party} holds no active share`);
    return confirmed.has(party)
      ? dealing
      : { ...dealing, confirmed: new Set([...confirmed, party]) };
  }
  // So is a holder's withdrawal after the activation.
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
    // With a minimum below the number of parties, some are late: they hold a share and may sign.
    holders: state === "active" ? ascending([...holders, party]) : holders,
  };
}

function without(parties: ReadonlySet<number>, party: number): Set<number> {
  return new Set([...parties].filter((one) => one !== party));
}

/** The nodes that may still have a share, or a part in one that is dealt. */
export function nodesWithShare(dealing: DealingRecord): string[] {
  const { parties, accepted, holders, erased, lost } = dealing;
  return parties.filter((node, index) => {
    const party = index + 1;
    const has = accepted.has(party) || holders.includes(party);
    return has && !erased.has(party) && !lost.includes(node);
  });
}

/** Those for whom all wait before older shares are erased: they have not said that theirs of this dealing are on disk. */
export function unconfirmedNodes({ epoch, parties, confirmed }: DealingRecord): string[] {
  return epoch === 0 ? [] : parties.filter((_, i) => !confirmed.has(i + 1));
}

export function ascending(parties: Iterable<number>): number[] {
  return [...parties].toSorted((a, b) => a - b);
}
