/**
 * @module A port for a server that will be stopped and started again. Systems give outgoing connections ports above
 * these, and one of those would be somebody's by the next start.
 */
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";
import { HsmError } from "../../errors.js";

const [lowest, highest] = [16_384, 32_767] as const;
const tries = 100;

/** On 127.0.0.1. @throws HsmError `ERR_INTERNAL` when none is found */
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
