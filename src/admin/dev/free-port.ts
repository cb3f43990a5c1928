/**
 * Finds a port for a server that will be restarted. The port is below the ephemeral range, so that no outgoing
 * connection takes it while the server is stopped.
 *
 * @module
 */
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";
import { HsmError } from "../../base/errors.js";

const [lowest, highest] = [16_384, 32_767] as const;
const tries = 100;

/**
 * Returns a free port on 127.0.0.1.
 * @throws HsmError `ERR_INTERNAL` if none is found
 */
export async function freePort(): Promise<number> {
  for (let i = 0; i < tries; i++) {
    const port = randomInt(lowest, highest + 1);
    const server = createServer().listen(port, "127.0.0.1");
    try {
      await once(server, "listening");
    } catch {
      continue;
    }
    server.close();
    await once(server, "close");
    return port;
  }
  throw new HsmError("ERR_INTERNAL", "cannot find a free TCP port on 127.0.0.1");
}
