/** @module `npm run bench -- sites` measures the latency of PKCS#11 calls in a cluster at three simulated sites. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { sites } from "../faults/hosts.js";
import { runToTheEnd, whyNotIsolated } from "../faults/isolation.js";
import { note, readFlags } from "./command-line.js";
import { keyTypes } from "./sign-load.js";
import type { SitesOptions } from "./sites-run.js";

const usualKeys = "2048,1024,ed25519,p256";
const usage = `npm run bench -- sites [--keys ${usualKeys}] [--round-trip 50] [--leaders c,auto] [--threads 64] [--seconds 10]

  --keys LIST      some of ${Object.keys(keyTypes).join(", ")}
  --round-trip MS  between any two sites
  --leaders LIST   the sites that lead the streams and the nodes' shared consumer, in turn.
                   "auto" starts at site c, and waits for the agents' placement (nats-server 2.11 or later)
  --threads N      the number of concurrent callers, after the measurement with one
  --seconds N      the length of each measurement

${Object.entries(sites)
  .map(([site, hosts]) => `Site ${site} has ${hosts.join(", ")}.`)
  .join("\n")}
Each load also runs without delay. If its median is similar then, this machine's processors are the limit.
THSM_NATS_SERVER names another nats-server.`;

const flags = readFlags(
  usage,
  ["keys", "round-trip", "leaders", "threads", "seconds"],
  (typed) => ({
    keys: typed.list("keys", usualKeys, Object.keys(keyTypes)),
    roundTripMs: typed.number("round-trip", 50, 400),
    leaders: typed.list("leaders", "c,auto", [...Object.keys(sites), "auto"]),
    threads: typed.number("threads", 64, 256),
    seconds: typed.number("seconds", 10, 60),
  }),
);
if (flags !== undefined) process.exitCode = await main(flags);

async function main(options: SitesOptions): Promise<number> {
  const missing = await whyNotIsolated();
  if (missing !== undefined) {
    note(`cannot simulate the sites (${missing}): run as root, or allow user namespaces`);
    return 1;
  }
  const dir = await mkdtemp(join(tmpdir(), "thsm-s-"));
  try {
    const program = fileURLToPath(new URL("sites-run.js", import.meta.url));
    return await runToTheEnd(true, [program, dir, JSON.stringify(options)], process.env);
  } finally {
    await rm(dir, { recursive: true, force: true, maxRetries: 5 });
  }
}
