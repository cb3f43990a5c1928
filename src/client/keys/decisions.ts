/** @module Publishes a client's decisions about a key as signed events on THSM_KEY. */
import { describeError } from "../../errors.js";
import { signMessage } from "../../streams/envelope.js";
import { reasonAfter } from "../../streams/erasures.js";
import { formatVersion } from "../../streams/fields.js";
import { later } from "../../keys/destruction.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { KeyEvent, StepEvent } from "../../streams/keys.js";
import type { PublishLimits } from "../../streams/publish.js";
import { keySubject, streamNames, type StreamName } from "../../streams/subjects.js";
import type { Bus } from "../bus.js";

/** A key, and the hash of the message that a decision refers to: a proposal, or a redeal or refresh request. */
export type DecidedKey = Pick<KeyRecord, "keyId" | "hash"> & Partial<Pick<KeyRecord, "keptAt">>;

type Decided<T> = T extends unknown
  ? Omit<T, "version" | "key" | "client" | "proposal" | "time">
  : never;
/** The events that a client can publish about an existing key, without their common fields. */
export type Decision = Decided<
  Exclude<
    KeyEvent,
    StepEvent<"deal"> | KeyEvent<"redeal-proposed" | "refresh-proposed"> | { node: string }
  >
>;

/** Signs and publishes a message. Returns its hash once it is stored. */
export async function publishSigned(
  bus: Bus,
  stream: StreamName,
  subject: string,
  body: object,
  options?: PublishLimits,
): Promise<string> {
  const message = signMessage(bus.identity.require(), stream, subject, body);
  await bus.publisher.publish(message, options);
  return message.hash;
}

/** Resolves when the decision is stored. The order of the stream determines whether it takes effect. */
export async function decide(
  bus: Bus,
  client: string,
  { keyId, hash, keptAt }: DecidedKey,
  event: Decision,
  options?: PublishLimits,
): Promise<void> {
  const body = {
    version: formatVersion,
    key: keyId,
    client,
    proposal: hash,
    ...event,
    // A `let-go` counts only if it is not dated before the last `kept`, whatever the two clocks say.
    time: later(event.type === "let-go" ? keptAt : undefined, new Date().toISOString()),
  };
  await publishSigned(bus, streamNames.keys, keySubject(keyId), body, options);
}

/** The destruction counts only if no other decision on the key's lifetime follows those that `record` shows. */
export async function decideDestruction(
  bus: Bus,
  client: string,
  record: KeyRecord,
  why: string,
  options?: PublishLimits,
): Promise<void> {
  const reason = reasonAfter(record.lastDecision, why);
  await decide(bus, client, record, { type: "destroyed", reason }, options);
}

/** Tells the nodes to erase what they have of a key that will never be active. */
export async function abandon(
  bus: Bus,
  client: string,
  key: DecidedKey,
  reason: string,
): Promise<void> {
  try {
    await decide(bus, client, key, { type: "abandoned", reason: reason.slice(0, 400) });
  } catch (error) {
    // Once the proposal expires, nodes erase their shares anyway, and any client of the token abandons it.
    bus.log.error(
      { event: "cannot-abandon-the-key", key: key.keyId, error: describeError(error) },
      "cannot record that the key was abandoned; its proposal will expire",
    );
  }
}
