/**
 * @module Signs through the library in several loops, and writes down every call as module-load.c does.
 * usage: library-load CLIENT_TOML PINFILE LABEL LOOPS PAUSE_MS OUT
 */
import { randomBytes } from "node:crypto";
import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../src/client/index.js";
import { HsmError } from "../../src/base/errors.js";

const [configFile = "", pinFile = "", label = "", loops, pauseMs, out = ""] = process.argv.slice(2);
const client = await connect({ configFile });
await client.unlock(readFileSync(pinFile, "utf8").trim());
const [token = ""] = client.tokens;
const key = (await client.keys(token)).find((one) => one.label === label);
if (key === undefined) throw new Error(`there is no key ${label}`);
const { keyId, algorithm } = key;
const encoding = algorithm === "rsa" ? "pkcs1v15" : algorithm === "ed25519" ? "eddsa" : "ecdsa";
const hash = algorithm === "rsa" ? ({ hash: "sha256" } as const) : {};
const session = await client.openSession(token, "faults");
const stopped = new AbortController();
process.once("SIGTERM", () => stopped.abort());

async function loop(index: number): Promise<void> {
  while (!stopped.signal.aborted) {
    const data = randomBytes(32);
    const begin = Date.now();
    let [result, signature] = ["0x0", "-"];
    try {
      const made = await session.sign({ keyId, encoding, ...hash, data });
      signature = Buffer.from(made).toString("hex");
    } catch (error) {
      result = error instanceof HsmError ? error.code : "unknown";
    }
    const words = [index, begin, Date.now(), result, data.toString("hex"), signature];
    appendFileSync(out, `${words.join(" ")}\n`);
    await sleep(Number(pauseMs));
  }
}

await Promise.all(Array.from({ length: Number(loops) }, (_, index) => loop(index)));
await session.close();
await client.close();
