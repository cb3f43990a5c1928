/**
 * @module Protects a connection from the messages that it receives. An exception in any subscription's callback
 * ends the library's read loop, and the connection then receives nothing until it is replaced.
 */
import { MsgImpl, NatsConnectionImpl, type NatsConnection } from "nats";
import { describeError } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";
import { decodeHeaders } from "./headers.js";

/** A sender must not be able to flood the log. */
const quietMs = 60_000;

/** Call this before the first subscription. It also covers the library's own: requests and consumers. */
export function guardInbound(connection: NatsConnection, log: Logger): NatsConnection {
  if (!(connection instanceof NatsConnectionImpl)) return connection;
  const { protocol } = connection;
  const subscribe = protocol.subscribe.bind(protocol);
  let loggedMs = -Infinity;
  protocol.subscribe = (subscription) => {
    const callback = subscription.callback.bind(subscription);
    subscription.callback = (failure, received) => {
      try {
        if (received instanceof MsgImpl) presetHeaders(received);
        callback(failure, received);
      } catch (error) {
        if (performance.now() - loggedMs < quietMs) return;
        loggedMs = performance.now();
        const { subject } = subscription;
        log.error(
          { event: "cannot-handle-a-message", subject, error: describeError(error) },
          "cannot handle a message",
        );
      }
    };
    return subscribe(subscription);
  };
  return connection;
}

/** The library decodes headers only if it finds none decoded. */
function presetHeaders(received: MsgImpl): void {
  const { _msg: frame, _rdata: bytes } = received;
  if (frame.hdr < 0) return;
  Object.assign(received, { _headers: decodeHeaders(bytes.subarray(0, frame.hdr)) });
}
