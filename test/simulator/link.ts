/** @module One process's connection to the simulated broker, in the shapes that the product's classes expect. */
import type { Msg, MsgHdrs, NatsConnection } from "nats";
import { HsmError } from "../../src/base/errors.js";
import { isClusterEvent } from "../../src/streams/wire/cluster-events.js";
import {
  assembleMessage,
  type SignedMessage,
  type StoredMessage,
} from "../../src/streams/wire/envelope.js";
import type { StreamReader } from "../../src/streams/access/read.js";
import { allKeys, storedSubject, streamNames } from "../../src/streams/wire/subjects.js";
import { signatureOf } from "../../src/streams/connection/headers.js";
import type { Broker, Listener } from "./broker.js";
import { never } from "./clock.js";

type Callback = (error: null, message: Pick<Msg, "subject" | "data" | "headers">) => void;

const bell = storedSubject(allKeys);
const requests = { created: "2030-01-01T00:00:00Z", first: 1, last: 0 };

export class Link implements Listener {
  readonly member: string;
  /** The events that this process has read, in order. */
  readonly read: StoredMessage[] = [];
  readonly connection: NatsConnection;
  readonly reader: StreamReader;
  /** Sees each core message that this process sends, and returns the payload that leaves. */
  onSend: (subject: string, payload: Uint8Array) => Uint8Array = (_subject, payload) => payload;
  onRead: (message: StoredMessage) => void = () => undefined;
  /** The process starts from an earlier release's snapshot, so it reads some of that snapshot's events again. */
  isUpgraded = false;
  readonly #broker: Broker;
  readonly #subscriptions = new Map<Callback, string>();
  #rungAt = 0;

  constructor(broker: Broker, member: string) {
    this.member = member;
    this.#broker = broker;
    broker.listeners.add(this);
    this.connection = {
      subscribe: (subject: string, { callback }: { callback: Callback }) => {
        this.#subscriptions.set(callback, subject);
        return { unsubscribe: () => this.#subscriptions.delete(callback) };
      },
      publish: (subject: string, data: Uint8Array, { headers }: { headers: MsgHdrs }) => {
        if (this.isConnected) this.#send(subject, data, headers);
      },
    } as unknown as NatsConnection;
    this.reader = {
      state: (stream: string) =>
        this.ask(() => {
          const { created } = broker.storeOf(member);
          const last = broker.endFor(member);
          return stream === streamNames.keys ? { created, first: 1, last } : requests;
        }),
      lastSeq: () => this.ask(() => broker.endFor(member)),
      last: (_stream: string, subject: string) => this.ask(() => broker.deals.get(subject)),
      reached: () => 0,
      at: (_stream: string, seq: number) =>
        this.ask(() => {
          const message = broker.storeOf(member).messages[seq - 1];
          return message && { seq, message };
        }),
      peek: (_stream: string, first: number, last: number) => {
        if (!this.isOpen) return never();
        const hasAll = this.isConnected && last <= broker.endFor(member);
        return Promise.resolve(hasAll ? this.#replay(first, last) : []);
      },
      replay: (_stream: string, first: number, last: number) => this.#replay(first, last),
    } as unknown as StreamReader;
  }

  get isOpen(): boolean {
    return this.#broker.listeners.has(this);
  }

  get isConnected(): boolean {
    return this.isOpen && !this.#broker.cut.has(this.member);
  }

  get isBehind(): boolean {
    const end = this.#broker.endFor(this.member);
    return end > this.read.length && end !== this.#rungAt;
  }

  ring(): void {
    this.#rungAt = this.#broker.endFor(this.member);
    // Some hints have no number, as from release 0.5.0, and some have one that is too high.
    const falseHints = ["", String(this.#rungAt + 1)];
    const data = Buffer.from(falseHints[this.#rungAt % 7] ?? String(this.#rungAt));
    this.#broker.clock.hurry(() => this.#receive({ subject: bell, data }));
  }

  close(): void {
    this.#broker.listeners.delete(this);
  }

  publish(message: SignedMessage): Promise<void> {
    return this.ask(() => this.#broker.publish(this.member, message));
  }

  ask<T>(answer: () => T): Promise<T> {
    if (!this.isOpen) return never();
    if (this.isConnected) return Promise.resolve(answer());
    return Promise.reject(new HsmError("ERR_BROKER_UNREACHABLE", "the link is cut"));
  }

  *#replay(first: number, last: number): Generator<{ seq: number; message: StoredMessage }> {
    for (const message of this.#broker.storeOf(this.member).messages.slice(first - 1, last)) {
      if (!this.isOpen) return;
      // The comparison of a snapshot with the stream reads earlier events again.
      const isNew = first > 1 || this.read.length < message.seq;
      if (this.isUpgraded ? this.read.length === message.seq - 1 : isNew) {
        this.read.push(message);
        this.onRead(message);
      }
      yield { seq: message.seq, message };
    }
  }

  #send(subject: string, payload: Uint8Array, headers: MsgHdrs): void {
    if (isClusterEvent({ subject })) {
      this.#broker.publish(
        this.member,
        assembleMessage(streamNames.keys, subject, payload, signatureOf(headers)),
      );
      return;
    }
    const data = this.onSend(subject, payload);
    const send = (): void =>
      this.#broker.send(() => {
        for (const one of this.#broker.listeners) {
          if (one instanceof Link && one.isConnected) one.#receive({ subject, data, headers });
        }
      });
    if (this.#broker.intercept?.(data, send) !== true) send();
  }

  #receive(message: Parameters<Callback>[1]): void {
    const tokens = message.subject.split(".");
    for (const [callback, filter] of this.#subscriptions) {
      const matches = filter.split(".").every((one, i) => one === "*" || one === tokens[i]);
      if (matches) callback(null, message);
    }
  }
}
