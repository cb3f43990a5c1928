/** @module Recognises the events that a client published before it had read a key's destruction. They have no effect. */
import type { KeyRecord } from "../../keys/key-record.js";
import { isStep, type KeyEvent } from "../../streams/wire/keys.js";
import type { Read } from "./admit.js";

/** Covers the clocks' offset and a NATS election. A later event can be the only trace of a revival that was removed. */
const maxDelayMs = 60_000;

/** These show that a client wanted the key to stay, so an operator must look while the key can be revived. */
const retaining = new Set(["kept", "bound", "undestroyable"]);

export class LateEvents {
  readonly #mayUse: (client: string, token: string) => boolean;
  /** The times of each key's last destruction. */
  readonly #destroyed = new Map<string, Times>();
  /** The client of each late request that is not cancelled, by the request's hash. */
  readonly #requesters = new Map<string, string>();

  constructor(mayUse: (client: string, token: string) => boolean) {
    this.#mayUse = mayUse;
  }

  /** Takes each event that the life-cycle rules have accepted. */
  see(event: Read<KeyEvent>, before: KeyRecord, after: KeyRecord): void {
    if (before.state !== "destroyed" && after.state === "destroyed")
      this.#destroyed.set(after.keyId, timesOf(event));
  }

  /** Whether the key's destruction explains why the rules have refused this event. */
  explain(event: Read<KeyEvent>, { keyId, hash, state, proposal }: KeyRecord): boolean {
    const { message, body } = event;
    if (!("client" in body) || !this.#mayUse(body.client, proposal.token)) return false;
    if (isStep(body, "cancel") && this.#requesters.get(body.proposal) === body.client)
      return this.#requesters.delete(body.proposal);
    const [destroyed, times] = [this.#destroyed.get(keyId), timesOf(event)];
    if (state !== "destroyed" || destroyed === undefined) return false;
    const isClose = (clock: keyof Times): boolean =>
      Math.abs(times[clock] - destroyed[clock]) <= maxDelayMs;
    if (!isClose("sentMs") || !isClose("storedMs")) return false;
    if (isStep(body, "set-attribute")) return body.proposal === hash && !retaining.has(body.type);
    if (!isStep(body, "request")) return false;
    this.#requesters.set(message.hash, body.client);
    return true;
  }
}

/** The sender chooses one, and NATS the other. */
interface Times {
  readonly sentMs: number;
  readonly storedMs: number;
}

function timesOf({ message, body }: Read<KeyEvent>): Times {
  return { sentMs: Date.parse(body.time), storedMs: Date.parse(message.time) };
}
