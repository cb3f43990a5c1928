/**
 * @module Reads a node's durable consumer, which delivers every stored message in order and repeats it until it
 * is acknowledged. The provisioner creates the consumer, and the node cannot change it.
 */
import { setTimeout as delay } from "node:timers/promises";
import { jetstream, type ConsumerMessages, type JsMsg } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { describeError, HsmError, reasonOf } from "../errors.js";
import type { Logger } from "../log.js";
import { assembleMessage, type StoredMessage } from "./wire/envelope.js";
import { hidesStream, signatureOf } from "./headers.js";
import { parseSubject, type StreamName } from "./wire/subjects.js";

const retryMs = 500;
/** Messages delivered ahead of their acknowledgement. */
const prefetch = 256;
/** Lifetime of a pull request on the server. A lost pull request delays delivery by this long. */
const pullExpiryMs = 6000;
/** Interval of the server's idle heartbeats. After two are missed, the pull is repeated until they resume. */
const heartbeatMs = 500;

/** A message that has not been acknowledged yet. */
export interface Delivery {
  readonly message: StoredMessage;
  /** It was read from the stream, possibly before earlier messages. The consumer will deliver it again. */
  readonly isReadAhead?: boolean;
  readonly ack: () => void;
  /** Asks for redelivery after `delayMs`. */
  readonly retry: (delayMs: number) => void;
}

export interface Junk extends Pick<Delivery, "ack" | "retry"> {
  readonly seq: number;
  readonly time: string;
}

export interface ConsumeOptions {
  readonly connection: NatsConnection;
  readonly stream: StreamName;
  readonly consumer: string;
  readonly log: Logger;
  readonly signal: AbortSignal;
  /** Must not throw. It should return before its work is done, so that messages are handled concurrently. */
  readonly handle: (delivery: Delivery) => void;
  /** Called for a malformed message, which must still be acknowledged. */
  readonly ignore: (error: HsmError, junk: Junk) => void;
  /** Called repeatedly with true while the consumer does not respond, and with false when it responds again. */
  readonly silent?: (isSilent: boolean) => void;
  /** Called with the number of messages that the consumer has yet to deliver. */
  readonly pending?: (count: number) => void;
}

/** Consumes until the signal fires, across NATS outages. */
export async function consume(options: ConsumeOptions): Promise<void> {
  const { connection, stream, consumer, log, signal, silent } = options;
  let lastReason = "";
  while (!signal.aborted && !connection.isClosed()) {
    try {
      const source = await jetstream(connection).consumers.get(stream, consumer);
      const messages = await source.consume({
        max_messages: prefetch,
        expires: pullExpiryMs,
        idle_heartbeat: heartbeatMs,
        // Otherwise the library first checks that the consumer exists, which is slow while it has no leader.
        bind: true,
        // Messages that arrive together then advance in step, and share writes to the socket and the journal.
        callback: (received) => deliver(received, options),
      });
      const stop = (): void => messages.stop();
      signal.addEventListener("abort", stop);
      // It may have fired while the consumer was looked up.
      if (signal.aborted) stop();
      void listen(messages, options);
      const timer = setInterval(() => followClock(messages), heartbeatMs).unref();
      const failure = await messages.closed().finally(() => clearInterval(timer));
      signal.removeEventListener("abort", stop);
      if (failure instanceof Error) throw failure;
    } catch (error) {
      if (signal.aborted || connection.isClosed()) return;
      const reason = describeError(error);
      if (reason !== lastReason)
        log.warn(
          { event: "cannot-consume", stream, consumer, error: reason },
          "cannot read from the consumer; retrying",
        );
      lastReason = reason;
      silent?.(true);
    }
    await delay(retryMs, undefined, { signal }).catch(() => undefined);
  }
}

/** The library times heartbeats by the wall clock. If that is set back during an outage, it would not repeat its pull. */
function followClock(messages: ConsumerMessages): void {
  const monitor: unknown = Reflect.get(messages, "monitor");
  if (monitor instanceof Object && "last" in monitor)
    monitor.last = Math.min(Number(monitor.last), Date.now());
}

async function listen(messages: ConsumerMessages, { silent }: ConsumeOptions): Promise<void> {
  for await (const { type } of messages.status()) {
    if (type === "heartbeats_missed") silent?.(true);
    if (type === "heartbeat") silent?.(false);
  }
}

function deliver(received: JsMsg, { stream, handle, ignore, pending }: ConsumeOptions): void {
  let message: StoredMessage;
  const { seq, timestamp: time } = received;
  const ack = (): void => received.ack();
  const retry = (delayMs: number): void => received.nak(delayMs);
  try {
    pending?.(received.info.pending);
    // The audit reads the same entry by direct get, where the subject is a header's value and so is trimmed.
    const subject = received.subject.trim();
    parseSubject(subject);
    if (hidesStream(received.headers, stream)) {
      throw new HsmError("ERR_INVALID_MESSAGE", "the header block does not end with an empty line");
    }
    if (received.info.stream !== stream) {
      throw new HsmError("ERR_BROKER", `expected ${stream}, got ${received.info.stream}`);
    }
    const signed = assembleMessage(stream, subject, received.data, signatureOf(received.headers));
    message = Object.assign(signed, { seq, time });
  } catch (error) {
    const known = error instanceof HsmError;
    const reason = known ? error : new HsmError("ERR_INTERNAL", reasonOf(error));
    ignore(reason, { seq, time, ack, retry });
    return;
  }
  handle({ message, ack, retry });
}
