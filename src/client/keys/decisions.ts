/** @module Publishes a client's decisions about a key as signed events on THSM_KEY. */
import { describeError } from "../../base/errors.js";
import { signAs, type SignedMessage } from "../../streams/wire/envelope.js";
import { reasonAfter } from "../../streams/wire/erasures.js";
import { cutReason, formatVersion } from "../../streams/wire/fields.js";
import { pickLater } from "../../keys/destruction.js";
import type { KeyRecord } from "../../keys/key-record.js";
import {
  wireName,
  type ChangeKind,
  type KeyEvent,
  type StepEvent,
} from "../../streams/wire/keys.js";
import type { PublishLimits } from "../../streams/access/publish.js";
import { keySubject, streamNames, type StreamName } from "../../streams/wire/subjects.js";
import type { Bus } from "../bus.js";
import type { ReserveLimits } from "../changes/key-reserve.js";
import type { Written } from "../../streams/wire/written.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import type { TokenObjectEvent } from "../../streams/wire/objects.js";

/** A key, and the hash of the message that a decision refers to: a proposal, or a redeal or refresh request. */
export type DecidedKey = Pick<KeyRecord, "keyId" | "hash"> & Partial<Pick<KeyRecord, "keptAt">>;

type Decided<T> = T extends unknown
  ? Omit<T, "version" | "key" | "client" | "proposal" | "time">
  : never;
/** The events that a client can publish about an existing key, without their common fields. */
export type KeyDecision = Decided<
  Exclude<KeyEvent, StepEvent<"deal" | "request"> | { node: string }>
>;

type ClientKeyEvent = Exclude<KeyEvent, { node: string }>;
type ClientMessage = ClientKeyEvent | TokenObjectEvent | EncryptedShare;

/** Signs and publishes a message. Returns its hash once it is stored. */
export async function publishSigned(
  bus: Bus,
  stream: StreamName,
  subject: string,
  body: Written<ClientMessage>,
  options?: PublishLimits,
): Promise<string> {
  const message = signAs<ClientMessage>(bus.identity.require(), stream, subject, body);
  await bus.publisher.publish(message, options);
  return message.hash;
}

/** Signs an event of a key's life cycle. */
export function signKeyEvent(
  bus: Bus,
  keyId: string,
  body: Written<ClientKeyEvent>,
): SignedMessage {
  return signAs<ClientKeyEvent>(bus.identity.require(), streamNames.keys, keySubject(keyId), body);
}

/** Publishes a request or a dealing. Returns the message once it is stored. */
export async function publishKeyEvent(
  bus: Bus,
  keyId: string,
  body: Written<ClientKeyEvent>,
  options?: ReserveLimits,
): Promise<SignedMessage> {
  const message = signKeyEvent(bus, keyId, body);
  await bus.publisher.publish(message, options);
  return message;
}

/** The times of a request or a dealing that is made now. */
export function validFor(lifetimeMs: number): { time: string; expires: string } {
  const now = Date.now();
  return { time: new Date(now).toISOString(), expires: new Date(now + lifetimeMs).toISOString() };
}

/** Resolves when the decision is stored. The order of the stream determines whether it takes effect. */
export async function publishDecision(
  bus: Bus,
  { keyId, hash, keptAt }: DecidedKey,
  event: KeyDecision,
  options?: PublishLimits,
): Promise<void> {
  const body: Written<ClientKeyEvent> = {
    version: formatVersion,
    key: keyId,
    client: bus.client,
    proposal: hash,
    ...event,
    // A `let-go` counts only if it is not dated before the last `kept`, whatever the two clocks say.
    time: pickLater(event.type === "let-go" ? keptAt : undefined, new Date().toISOString()),
  };
  await publishSigned(bus, streamNames.keys, keySubject(keyId), body, options);
}

/** The destruction counts only if no other decision on the key's lifetime follows those that `record` shows. */
export async function decideDestruction(
  bus: Bus,
  record: KeyRecord,
  why: string,
  options?: PublishLimits,
): Promise<void> {
  const reason = reasonAfter(record.lastDecision, why);
  await publishDecision(bus, record, { type: "destroyed", reason }, options);
}

/**
 * Ends a change, so that the nodes erase its shares. Returns whether that was stored. A failure is only logged,
 * because the change will expire anyway.
 */
export async function publishCancellation(
  bus: Bus,
  kind: ChangeKind,
  request: DecidedKey,
  reason: string,
): Promise<boolean> {
  try {
    await publishDecision(bus, request, {
      type: wireName(kind, "cancel"),
      reason: cutReason(reason),
    });
    return true;
  } catch (cause) {
    const [key, error] = [request.keyId, describeError(cause)];
    if (kind === "generation") {
      bus.log.error(
        { event: "cannot-abandon-the-key", key, error },
        "cannot record that the key was abandoned; its proposal will expire",
      );
    } else if (kind === "redeal") {
      bus.log.error(
        { event: "cannot-end-a-re-deal", key, error },
        "cannot cancel a redeal; its request will expire",
      );
    } else if (kind === "joint") {
      bus.log.error(
        { event: "cannot-end-a-joint-dealing", key, error },
        "cannot cancel the nodes' attempt to generate, refresh or reshare a key; it will expire",
      );
    } else {
      bus.log.error(
        { event: "cannot-end-a-refresh", key, error },
        "cannot cancel a refresh; its request will expire",
      );
    }
    return false;
  }
}
