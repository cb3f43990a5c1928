/**
 * @module A program of its own that signs without a pause until it is killed, or is told to end: each signature is a line
 * of standard output from the instant on at which it was given out.
 */
import { createHash } from "node:crypto";
import { writeSync } from "node:fs";
import { connect } from "../../../src/client/index.js";

const [name = "", keyId = "", pin = ""] = process.argv.slice(2);
const client = await connect({ configFile: process.env["THSM_CONFIG"] ?? "" });
(await client.unlock(pin)).fill(0);
const session = await client.openSession("dns", name);
const over = new AbortController();
process.once("SIGTERM", () => over.abort());

async function work(worker: number): Promise<void> {
  for (let i = 0; !over.signal.aborted; i++) {
    const data = createHash("sha256").update(`${name} ${worker} ${i}`).digest();
    const input = { keyId, encoding: "pkcs1v15", hash: "sha256", data } as const;
    try {
      const signature = await session.sign(input, { timeoutMs: 2000 });
      writeSync(1, `${Buffer.from(signature).toString("base64url")}\n`);
    } catch {
      // A fault may last longer than a call.
    }
  }
}

await Promise.all([1, 2, 3].map(work));
await client.close();
