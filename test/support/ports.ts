/**
 * @module Ports for servers that must know their port before they start, or that restart on the same port.
 * A port stays reserved until the test process exits, so no other test takes it while its server is down.
 */
import { once } from "node:events";
import { createServer, type ListenOptions, type Server } from "node:net";

/** Below the range of `thsm dev up`, and below the range that Linux uses for outgoing connections. */
const [lowest, highest] = [12_000, 16_383] as const;
const range = highest - lowest + 1;
/** Each process starts elsewhere, so that a port is rarely reused soon after its last owner exits. */
let next = process.pid * 61;

/** A TCP port on 127.0.0.1 that is unused, and that no other test process can reserve. */
export async function reservePort(): Promise<number> {
  for (let tried = 0; tried < range; tried++) {
    const port = lowest + (next++ % range);
    // An abstract socket is the lock: the kernel releases it however the process ends.
    const lock = await listen({ path: `\0thsm-test-port-${port}` });
    if (lock === undefined) continue;
    lock.unref();
    const probe = await listen({ host: "127.0.0.1", port });
    if (probe === undefined) continue;
    await once(probe.close(), "close");
    return port;
  }
  throw new Error(`all ports from ${lowest} to ${highest} are in use`);
}

export function reservePorts(count: number): Promise<number[]> {
  return Promise.all(Array.from({ length: count }, reservePort));
}

async function listen(address: ListenOptions): Promise<Server | undefined> {
  const server = createServer().listen(address);
  try {
    await once(server, "listening");
    return server;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") return undefined;
    throw error;
  }
}
