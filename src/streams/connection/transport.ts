/**
 * @module Keeps a socket's error from ending the process. nats.js removes all listeners between the steps of a dial, and
 * when it closes a socket. Node.js throws an error that has no listener, so a reset at such a moment would be fatal.
 */
import type { Socket } from "node:net";
import { connect, getTransportFactory, type ConnectionOptions, type NatsConnection } from "nats";

type Opener = (...all: unknown[]) => Promise<Socket>;

let isPatched = false;

/** Use this instead of the library's `connect`. */
export function connectSafely(options: ConnectionOptions): Promise<NatsConnection> {
  // The library does not export its transport. `connect` registers the factory at once, and dials only later.
  const connecting = connect(options);
  const transport = isPatched ? undefined : getTransportFactory().factory?.();
  if (transport !== undefined) patch(Object.getPrototypeOf(transport));
  return connecting;
}

function patch(prototype: Record<"dial" | "startTLS", Opener>): void {
  isPatched = true;
  for (const name of ["dial", "startTLS"] as const) {
    const open = prototype[name];
    prototype[name] = async function (...all) {
      return withErrorListener(await open.apply(this, all));
    };
  }
}

function withErrorListener<T extends Socket>(socket: T): T {
  const removeAll = socket.removeAllListeners.bind(socket);
  const listen = (): T => socket.off("error", ignore).on("error", ignore);
  socket.removeAllListeners = (...event: [name?: string | symbol]) => {
    removeAll(...event);
    return listen();
  };
  return listen();
}

function ignore(): void {}
