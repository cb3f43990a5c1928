/** @module Recognises the events that a client published before it had read a key's destruction. They have no effect. */
import { dealingWith, type KeyRecord } from "../../keys/key-record.js";
import { isStep, kindOf, type KeyEvent } from "../../streams/wire/keys.js";
import type { Read } from "./admit.js";

/** Covers the clocks' offset and a NATS election. A later event can be the only trace of a revival that was removed. */
const maxDelayMs = 60_000;

export class LateEvents {
  readonly #mayUse: (client: string, token: string) => boolean;
  /** The times of each key's last destruction. */
  readonly #destroyed = new Map<string, Times>();
  /** The late requests that are not cancelled. */
  readonly #open = new Set<string>();

  constructor(mayUse: (client: string, token: string) => boolean) {
    this.#mayUse = mayUse;
  }

  /** Takes each event that the life-cycle rules have accepted. */
  see(event: Read<KeyEvent>, before: KeyRecord, after: KeyRecord): void {
    if (before.state !== "destroyed" && after.state === "destroyed")
      this.#destroyed.set(after.keyId, timesOf(event));
  }

  /** Takes each event that the rules have refused, and returns whether the key's destruction explains the refusal. */
  takeRefused(event: Read<KeyEvent>, record: KeyRecord): boolean {
    const [{ message, body }, { keyId, hash, state, proposal }] = [event, record];
    if (!("client" in body) || !this.#mayUse(body.client, proposal.token)) return false;
    const nameOf = (request: string): string =>
      `${keyId} ${kindOf(body)} ${body.client} ${request}`;
    if (isStep(body, "cancel")) return this.#open.delete(nameOf(body.proposal));
    const [destroyed, times] = [this.#destroyed.get(keyId), timesOf(event)];
    if (state !== "destroyed" || destroyed === undefined || wantsKey(body)) return false;
    const isClose = (clock: keyof Times): boolean =>
      Math.abs(times[clock] - destroyed[clock]) <= maxDelayMs;
    if (!isClose("sentMs") || !isClose("storedMs")) return false;
    if (isStep(body, "set-attribute")) return body.proposal === hash;
    if (!isStep(body, "request") || dealingWith(record, body.proposal) === undefined) return false;
    this.#open.add(nameOf(message.hash));
    return true;
  }
}

/** If a client wanted the key to stay, an operator must look while the key can be revived. */
function wantsKey(event: KeyEvent): boolean {
  if (event.type === "redeal-wished") return event.restores !== undefined;
  return ["kept", "bound", "undestroyable"].includes(event.type);
}

/** The sender chooses one, and NATS the other. */
interface Times {
  readonly sentMs: number;
  readonly storedMs: number;
}

function timesOf({ message, body }: Read<KeyEvent>): Times {
  return { sentMs: Date.parse(body.time), storedMs: Date.parse(message.time) };
}
