/** @module THSM_KEY for one key, under the real `advanceKey`. Equal histories are one object, so each rule runs once for each. */
import type { DealingRecord } from "../../src/keys/dealing.js";
import { advanceKey } from "../../src/keys/key-life.js";
import { dealingsOf, type KeyRecord, type Members } from "../../src/keys/key-record.js";
import { isRefusal } from "../../src/keys/refusal.js";
import type { KeyEvent } from "../../src/streams/wire/keys.js";

export const keyId = "key";
export const client = "alice";
export const time = "2030-01-01T00:00:00Z";

/** Events that NATS stores together or not at all. Equal texts mean equal events. */
export interface Message {
  readonly text: string;
  /** `hash` stands for the hash of the event's message. */
  readonly events: readonly { readonly body: object; readonly hash?: string }[];
}

const members = { find: () => ({}), mayUse: () => true } as unknown as Members;

/** The record after the events, or undefined if the rules refuse one of them. */
export function recordAfter(
  before: KeyRecord | undefined,
  events: Message["events"],
): KeyRecord | undefined {
  let record = before;
  for (const { body, hash = "" } of events) {
    const sender = "node" in body ? {} : { client };
    const event = { key: keyId, time, expires: "2030-01-01T00:01:00Z", ...sender, ...body };
    const outcome = advanceKey(members, record, event as KeyEvent, hash);
    if (isRefusal(outcome)) return undefined;
    record = outcome;
  }
  return record;
}

export class History {
  readonly id: number;
  readonly record: KeyRecord;
  /** The messages that NATS can replay into another history. Undefined if it will replay none. */
  readonly messages: readonly Message[] | undefined;
  readonly #all: Map<string, History>;
  readonly #next = new Map<string, History>();

  constructor(
    record: KeyRecord,
    messages?: readonly Message[],
    all: Map<string, History> = new Map(),
  ) {
    this.id = all.size;
    this.record = record;
    this.messages = messages;
    this.#all = all;
    if (all.size === 0) all.set(identityOf(record, messages), this);
  }

  /** Returns this history if the rules refuse the message, or if it changes nothing. */
  after(message: Message): History {
    const next = this.#next.get(message.text) ?? this.#apply(message);
    this.#next.set(message.text, next);
    return next;
  }

  /** The same record, in a history that collects no messages. */
  withoutMessages(): History {
    return this.#with(this.record, undefined);
  }

  /** Another history that NATS has put together. */
  rewritten(record: KeyRecord): History {
    return this.#with(record, undefined);
  }

  #apply(message: Message): History {
    const record = recordAfter(this.record, message.events);
    if (record === undefined || record === this.record) return this;
    const isNew = this.messages?.every(({ text }) => text !== message.text) === true;
    return this.#with(record, isNew ? [...this.messages, message] : this.messages);
  }

  #with(record: KeyRecord, messages: readonly Message[] | undefined): History {
    const identity = identityOf(record, messages);
    const next = this.#all.get(identity) ?? new History(record, messages, this.#all);
    this.#all.set(identity, next);
    return next;
  }
}

/** Leaves out the order of events, and the parts of a record that no scenario varies. */
function identityOf(record: KeyRecord, messages: readonly Message[] | undefined): string {
  return [
    [record.state, record.dealing.hash, record.lastDecision, record.destroyer],
    record.changes.map(({ hash, end }) => [hash, end === undefined]),
    sorted(
      record.retentions.map(({ node, id, seconds, isClosed }) => [node, id, seconds, isClosed]),
    ),
    dealingsOf(record).map(identityOfDealing),
    messages === undefined ? "-" : sorted(messages.map(({ text }) => text)),
  ].join("|");
}

const identities = new WeakMap<DealingRecord, string>();

/** Covers every field of a dealing, so that a new field cannot merge histories that differ. */
function identityOfDealing(dealing: DealingRecord): string {
  const identity =
    identities.get(dealing) ??
    JSON.stringify(
      Object.values({ ...dealing, proposal: "" }).map((value) =>
        value instanceof Set || value instanceof Map ? sorted(value) : value,
      ),
    );
  identities.set(dealing, identity);
  return identity;
}

function sorted(values: Iterable<unknown>): string {
  return Array.from(values, String).toSorted().join(";");
}
