/** @module Starts a daemon's server in the test's own process, for a program on the bench. */
import { silentLogger } from "../../src/base/log.js";
import { Pkcs11Server } from "../../src/pkcs11-bridge/server.js";
import type { Bench } from "./harness.js";

type Options = ConstructorParameters<typeof Pkcs11Server>[0];

export async function listenOn(
  bench: Bench,
  options: Pick<Options, "client" | "drainMs" | "savedObjects">,
): Promise<Pkcs11Server> {
  const server = new Pkcs11Server({
    socketPath: bench.socket,
    socketMode: 0o600,
    peers: [],
    maxConnections: 16,
    maxConnectionsPerApplication: 16,
    maxConnectionsPerUser: 16,
    log: silentLogger,
    ...options,
  });
  await server.listen();
  return server;
}
