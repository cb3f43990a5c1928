/**
 * @module `npm run bench -- memory` reports each process's memory while ods-hsmspeed signs through the module. It
 * gives the mean of each tenth of the run, because a single sample depends on the garbage collector.
 */
import { appendFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { openLive } from "../../src/audit/index.js";
import { auditorConfigOf } from "../../src/admin/dev/cluster.js";
import { TestCluster } from "../../test/support/dev-cluster.js";
import { note, readFlags, tableOf } from "./command-line.js";
import { Hsmspeed } from "./hsmspeed.js";
import { countSignatures, limitsFor } from "./long-run.js";
import { processorMs, residentMiB } from "./measure.js";

const usage = `npm run bench -- memory [--signatures 100000] [--threads 64] [--bits 1024]

  --signatures N  in one run of ods-hsmspeed
  --threads N     of ods-hsmspeed: so many signatures are in flight
  --bits N        of its key`;
const threshold = 3;
const parts = 10;
const lookMs = 250;

type Options = Readonly<Record<"signatures" | "threads" | "bits", number>>;

/** MiB of each process. */
type Look = readonly number[];

const options = readFlags(usage, ["signatures", "threads", "bits"], (typed) => ({
  signatures: typed.number("signatures", 100_000, 2_000_000, 1000),
  threads: typed.number("threads", 64, 128),
  bits: typed.number("bits", 1024, 4096, 1024),
}));
if (options !== undefined) await measure(options);

async function measure({ signatures, threads, bits }: Options): Promise<void> {
  note("starting a cluster");
  const cluster = await TestCluster.start({ threshold, limits: limitsFor(signatures) });
  try {
    // ods-hsmspeed signs SHA-1 digests.
    await appendFile(join(cluster.dir, "client", "pkcs11d.toml"), "\nallowSha1 = true\n");
    await cluster.processes.stop("pkcs11d");
    await cluster.startDaemon();
    const names = (await cluster.processes.known()).toSorted();
    const pids = await Promise.all(names.map((name) => cluster.pidOf(name)));
    const look = (field: "VmRSS" | "VmHWM"): Promise<Look> =>
      Promise.all(pids.map((pid) => residentMiB(pid, field)));
    const program = await Hsmspeed.on(cluster.module, cluster.pin, cluster.root, cluster.env);
    const live = await openLive(auditorConfigOf(cluster.dir));
    try {
      const signed = countSignatures(live, threshold);
      const run = program.run(bits, threads, Math.ceil(signatures / threads));
      const looks = await watch(
        run,
        () => (parts * signed()) / signatures,
        () => look("VmRSS"),
      );
      const { seconds } = await run;
      const rows = [...looks].map(([part, all]) => [
        `mean until ${Math.round(((part + 1) * signatures) / parts)}`,
        ...names.map((_, at) => meanOf(all, at).toFixed(0)),
      ]);
      const peaks = (await look("VmHWM")).map((one) => one.toFixed(0));
      const spent = await Promise.all(pids.map((pid) => processorMs(pid)));
      const costs = spent.map((ms) => (ms / signatures).toFixed(3));
      const rate = (signatures / seconds).toFixed(0);
      console.log(`${bits} bits, ${threads} in flight, ${rate} signatures a second\n`);
      console.log(
        tableOf(
          ["MiB", ...names],
          [...rows, ["the kernel's peak", ...peaks], ["CPU ms/sig", ...costs]],
        ),
      );
    } finally {
      await live.connection.close();
    }
  } finally {
    await cluster.close();
  }
}

/** Until the run ends. By the part of it that they were taken in. */
async function watch(
  run: Promise<unknown>,
  partsDone: () => number,
  look: () => Promise<Look>,
): Promise<Map<number, Look[]>> {
  const looks = new Map<number, Look[]>();
  const ended = run.then(() => true);
  while (!(await Promise.race([ended, sleep(lookMs, false)]))) {
    // Its key is still being made.
    if (partsDone() === 0) continue;
    const part = Math.min(parts - 1, Math.floor(partsDone()));
    const others = looks.get(part) ?? [];
    if (others.length === 0) note(`${(100 * part) / parts} % signed`);
    others.push(await look());
    looks.set(part, others);
  }
  return looks;
}

function meanOf(looks: readonly Look[], process: number): number {
  return looks.reduce((sum, one) => sum + (one[process] ?? 0), 0) / looks.length;
}
