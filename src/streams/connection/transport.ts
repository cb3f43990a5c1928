/** @module Corrects how nats.js dials. */
import type { Socket } from "node:net";
import {
  connect,
  getTransportFactory,
  ProtocolHandler,
  type ConnectionOptions,
  type NatsConnection,
} from "nats";

type Opener = (...all: unknown[]) => Promise<Socket>;

let isPatched = false;

/** Use this instead of the library's `connect`. */
export function connectSafely(options: ConnectionOptions): Promise<NatsConnection> {
  if (!isPatched) awaitLookups(ProtocolHandler.prototype);
  // The library does not export its transport. `connect` registers the factory at once, and dials only later.
  const connecting = connect(options);
  if (!isPatched) keepErrorListeners(Object.getPrototypeOf(getTransportFactory().factory?.()));
  isPatched = true;
  return connecting;
}

/**
 * The library gives a DNS lookup only the time of a dial. If a host's first name server is down, every lookup takes longer,
 * and no member could connect. The resolver has its own deadline.
 */
function awaitLookups(prototype: ProtocolHandler): void {
  const dial: ProtocolHandler["_doDial"] = Reflect.get(prototype, "_doDial");
  // oxlint-disable-next-line no-underscore-dangle -- the library's name
  prototype._doDial = async function (server) {
    const fn = this.transportFactory.dnsResolveFn;
    const found = await server.resolve({ ...(fn && { fn }), randomize: !this.options.noRandomize });
    return dial.call(this, Object.assign(Object.create(server), { resolve: async () => found }));
  };
}

/**
 * The library removes all listeners between the steps of a dial, and when it closes a socket. Node.js throws an error that
 * has no listener, so a reset at such a moment would end the process.
 */
function keepErrorListeners(prototype: Record<"dial" | "startTLS", Opener>): void {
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
