/**
 * @module `npm run bench:pkcs11` measures the latency that the module and the daemon add, and compares the
 * throughput of ods-hsmspeed with the library's. They sign in turns on one cluster, so that other load affects
 * both. `BENCH_BITS=1024,2048 BENCH_SECONDS=10 BENCH_ROUNDS=3` select the measurements.
 */
import { appendFile, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { bringUp, takeDown } from "../../src/cli/dev/cluster.js";
import { Processes } from "../../src/cli/dev/processes.js";
import { connect, type KeyInfo, type SigningSession } from "../../src/client/index.js";
import { dealersOf } from "../../test/support/dealing-processes.js";
import { addedMs } from "./added.js";
import { note } from "./command-line.js";
import { Hsmspeed } from "./hsmspeed.js";
import { load, processorMs, quantile, warmUp, warmUpSeconds } from "./measure.js";

const sizes = (process.env["BENCH_BITS"] ?? "1024,2048").split(",").map(Number);
const seconds = Number(process.env["BENCH_SECONDS"] ?? 10);
const rounds = Number(process.env["BENCH_ROUNDS"] ?? 3);

note("module and daemon without a cluster");
console.log(`module and daemon add ${(await addedMs()).toFixed(2)} ms to a signature\n`);

const root = await mkdtemp(join(tmpdir(), "thsm-bench-"));
const dir = join(root, "c");
const up = { dir, parties: 5, threshold: 3, token: "dns", onStep: note };
try {
  await bringUp(up);
  // ods-hsmspeed signs SHA-1 digests.
  await appendFile(join(dir, "client", "pkcs11d.toml"), "\nallowSha1 = true\n");
  await new Processes(dir).stop("pkcs11d");
  const env = await bringUp(up);
  const [module = "", pin = ""] = [env["THSM_PKCS11_MODULE"], env["THSM_PIN"]];
  const program = await Hsmspeed.on(module, pin, root, { ...process.env, ...env });
  const client = await connect({ configFile: env["THSM_CONFIG"] ?? "" });
  try {
    await client.unlock(env["THSM_PIN"] ?? "");
    note("warming up");
    await warmUp(client);
    await program.run(1024, 4, 1000);
    console.log("| bits | in flight | library sig/s | ods-hsmspeed sig/s | ratio |");
    console.log("| ---- | --------- | ------------- | ------------------ | ----- |");
    for (const bits of sizes) {
      const key = await client.generateKey({ token: "dns", label: "bench", modulusBits: bits });
      const session = await client.openSession("dns", "bench");
      for (const threads of [1, 8, 64]) {
        await compare(session, key, threads, program);
      }
      await session.close();
    }
  } finally {
    await client.close();
  }
} finally {
  await takeDown(dir);
  await rm(root, { recursive: true, force: true });
}

/** Prints a line with the medians of all rounds. */
async function compare(
  session: SigningSession,
  key: KeyInfo,
  threads: number,
  program: Hsmspeed,
): Promise<void> {
  const [library, speeds]: [number[], number[]] = [[], []];
  for (let round = 0; round < rounds; round++) {
    note(`${key.modulusBits} bits, ${threads} in flight, round ${round + 1} of ${rounds}`);
    const { rate } = await load(session, key, threads, seconds);
    library.push(rate);
    const each = Math.ceil((rate * (warmUpSeconds + seconds)) / threads);
    const run = await program.run(key.modulusBits, threads, each);
    speeds.push(run.signatures / run.seconds);
    await nextKeyPrepared();
  }
  const [ours, theirs] = [quantile(library, 0.5), quantile(speeds, 0.5)];
  const cells = [key.modulusBits, threads, ours.toFixed(0), theirs.toFixed(0)];
  console.log(`| ${[...cells, (theirs / ours).toFixed(2)].join(" | ")} |`);
}

/** The daemon looks for the next key's primes once it is quiet: not while the library is measured. */
async function nextKeyPrepared(): Promise<void> {
  const daemon = (await new Processes(dir).find("pkcs11d")) ?? 0;
  const spentMs = async (): Promise<string> =>
    (await Promise.all(dealersOf(daemon).map((pid) => processorMs(pid)))).join();
  // Longer than it waits for quiet.
  await sleep(5000);
  let before;
  do {
    before = await spentMs();
    await sleep(1000);
  } while ((await spentMs()) !== before);
}
