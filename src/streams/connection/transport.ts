/**
 * @module Keeps a socket's error from ending the process. nats.js removes all listeners between the steps of a dial, and
 * when it closes a socket. Node.js throws an error that has no listener, so a reset at such a moment would be fatal.
 */
import type { Socket } from "node:net";
import { connect, type ConnectionOptions, type NatsConnection } from "nats";
import { NodeTransport } from "nats/lib/node_transport.js";

let isPatched = false;

/** Use this instead of the library's `connect`. */
export function connectSafely(options: ConnectionOptions): Promise<NatsConnection> {
  if (!isPatched) patch(NodeTransport.prototype);
  isPatched = true;
  return connect(options);
}

/** A subclass would not do: each `connect` in the process resets the factory from which all reconnects take their transport. */
function patch(prototype: NodeTransport): void {
  // oxlint-disable-next-line typescript/unbound-method -- each is called with its transport
  const { dial, loadClientCerts, startTLS } = prototype;
  prototype.dial = async function (server) {
    return withErrorListener(await dial.call(this, server));
  };
  prototype.startTLS = async function () {
    return withErrorListener(await startTLS.call(this));
  };
  prototype.loadClientCerts = async function () {
    const certificates = await loadClientCerts.call(this);
    // TLS on a closed socket would neither succeed nor fail. With `handshakeFirst`, there is no socket yet.
    if (!this.socket?.destroyed) return certificates;
    throw Object.assign(new Error("the server closed the connection before the TLS handshake"), {
      code: "ECONNRESET",
    });
  };
}

function withErrorListener<T extends Socket>(socket: T): T {
  const removeAll = socket.removeAllListeners.bind(socket);
  const listen = (): T => socket.off("error", ignore).on("error", ignore);
  socket.removeAllListeners = (...event) => {
    removeAll(...event);
    return listen();
  };
  return listen();
}

function ignore(): void {}
