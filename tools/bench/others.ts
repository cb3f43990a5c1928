/**
 * @module Runs many clients in a separate process, so that their heartbeats and garbage do not add to the measured
 * latency. `crowd.ts` starts it with their configuration files. They sign in turns, each with its own key, until
 * the parent exits.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type KeyInfo, type SigningSession } from "../../src/client/index.js";
import { silentLogger } from "../../src/base/log.js";
import { inputFor } from "./measure.js";

const pauseMs = 100;

process.on("disconnect", () => process.exit());
const signers: [SigningSession, KeyInfo][] = [];
// One after the other: each reads all keys, and they share this thread.
for (const [i, configFile] of process.argv.slice(2).entries()) {
  const client = await connect({ configFile, log: silentLogger });
  const keys = await client.keys("dns");
  const key = keys[i % keys.length];
  if (key === undefined) throw new RangeError("there is no key");
  signers.push([await client.openSession("dns", "bench"), key]);
}
for (;;) {
  for (const [session, key] of signers) {
    await session.sign({ keyId: key.keyId, ...inputFor(key) });
    await sleep(pauseMs);
  }
  process.send?.("all have signed");
}
