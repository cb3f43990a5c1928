/** @module Validates each key event once for all its readers. Validating it for each would take a quarter of a run. */
import { KeyLives } from "../../src/keys/key-lives.js";
import type { StoredMessage } from "../../src/streams/envelope.js";
import type { KeyEvent } from "../../src/streams/keys.js";
import { bodyOf } from "./members.js";

const events = new WeakMap<Uint8Array, KeyEvent>();
/** `reader type sender` → whether the product opens such events. A node skips some. */
const isNeeded = new Map<string, boolean>();
let reader = "client";

export function readAs(node: string, apply: () => void): void {
  reader = node;
  try {
    apply();
  } finally {
    reader = "client";
  }
}

export function installEventCache(): void {
  const open = Reflect.get(KeyLives.prototype, "open");
  KeyLives.prototype.open = function (this: KeyLives, message: StoredMessage) {
    const { type, node } = bodyOf(message);
    const kind = `${reader} ${type} ${node}`;
    if (isNeeded.get(kind) === false) return undefined;
    const cached = isNeeded.has(kind) ? events.get(message.payload) : undefined;
    const event = cached ?? open.call(this, message);
    isNeeded.set(kind, event !== undefined);
    if (event !== undefined) events.set(message.payload, event);
    return event;
  };
}
