/** @module NATS in memory: THSM_KEY, THSM_DEAL and core messages, with everything that a faulty or hostile server can do. */
import type { SignedMessage, StoredMessage } from "../../src/streams/wire/envelope.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import type { Clock } from "./clock.js";
import type { Dice } from "./dice.js";

/** One history of THSM_KEY. */
export interface Store {
  readonly created: string;
  readonly messages: StoredMessage[];
}

export function copyOf(store: Store): Store {
  return { ...store, messages: [...store.messages] };
}

/** A process that is connected. */
export interface Listener {
  readonly member: string;
  /** Whether THSM_KEY has grown since the last `ring`. */
  readonly isBehind: boolean;
  ring(): void;
}

export class Broker {
  main: Store;
  /** Members that are shown another history than `main`. */
  readonly forks: Map<string, Store> = new Map<string, Store>();
  /** Members that cannot reach the broker. */
  readonly cut: Set<string> = new Set<string>();
  /** Members that are told that THSM_KEY ends at this number. */
  readonly frozen: Map<string, number> = new Map<string, number>();
  /** Members whose events are acknowledged and not stored, with those events. */
  readonly withheld: Map<string, SignedMessage[]> = new Map<string, SignedMessage[]>();
  /** Every event that the broker has ever received, by hash. */
  readonly archive: Map<string, SignedMessage> = new Map<string, SignedMessage>();
  /** THSM_DEAL: the newest unacknowledged message of each subject. */
  readonly deals: Map<string, StoredMessage> = new Map<string, StoredMessage>();
  readonly listeners: Set<Listener> = new Set<Listener>();
  /** It has misled a member about what is stored. A replay is no lie: any member can cause one. */
  hasLied = false;
  /** It has dropped, replaced or forked stored events. */
  hasLostEvents = false;
  /** Called before each new event is stored. */
  beforeStoring: ((message: SignedMessage) => void) | undefined;
  /** Sees each event and core message. If it returns true, the message arrives only when it calls `pass`. */
  intercept: ((payload: Uint8Array, pass: () => void) => boolean) | undefined;
  readonly clock: Clock;
  #inFlight: (() => void)[] = [];

  constructor(clock: Clock) {
    this.clock = clock;
    this.main = { created: clock.time(), messages: [] };
  }

  storeOf(member: string): Store {
    return this.forks.get(member) ?? this.main;
  }

  /** The last number of THSM_KEY that this member is shown. */
  endFor(member: string): number {
    return Math.min(this.storeOf(member).messages.length, this.frozen.get(member) ?? Infinity);
  }

  /** Stores a member's event, unless its history has that event already. `isRepeat` is as in the product's `Publisher`. */
  publish(member: string, message: SignedMessage, isRepeat = false): void {
    const isKnown = this.archive.has(message.hash);
    if (!isKnown) this.beforeStoring?.(message);
    this.archive.set(message.hash, message);
    const store = this.storeOf(member);
    if (this.intercept?.(message.payload, () => this.append(store, message)) === true) return;
    const withheld = this.withheld.get(member);
    if (withheld !== undefined) withheld.push(message);
    else if (!isKnown || isRepeat || store.messages.every(({ hash }) => hash !== message.hash)) {
      this.append(store, message);
    }
  }

  append({ messages }: Store, message: SignedMessage): void {
    messages.push({ ...message, seq: messages.length + 1, time: this.clock.time() });
  }

  deal(message: SignedMessage): StoredMessage {
    const stored = { ...message, stream: streamNames.deals, seq: 1, time: this.clock.time() };
    this.deals.set(message.subject, stored);
    return stored;
  }

  /** Shows all members this store from now on. */
  replace(store: Store): void {
    this.main = store;
    this.forks.clear();
    this.hasLied = this.hasLostEvents = true;
  }

  send(delivery: () => void): void {
    this.#inFlight.push(delivery);
  }

  /** Delivers most of what is in flight, in a random order. Returns false if nothing is. */
  deliver(dice: Dice): boolean {
    const due = this.#inFlight;
    this.#inFlight = [];
    const behind = [...this.listeners].filter((one) => one.isBehind && !this.cut.has(one.member));
    for (const delivery of dice.shuffled(due)) {
      if (dice.oneIn(8)) this.#inFlight.push(delivery);
      else delivery();
    }
    for (const listener of dice.shuffled(behind)) if (!dice.oneIn(8)) listener.ring();
    return due.length + behind.length > 0;
  }
}
