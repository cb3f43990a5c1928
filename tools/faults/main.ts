/**
 * @module `npm run faults` injects one fault after another into the cluster of
 * docs/install/install.md, while two applications sign. It exits with 0 if every call stays within the limits in schedule.ts, and
 * otherwise with 3.
 */
import { mkdir, mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { Command, Option } from "commander";
import { findNatsServer } from "../../src/admin/dev/programs.js";
import { keyTypes } from "../bench/sign-load.js";
import { runToTheEnd, whyNotIsolated } from "./isolation.js";
import type { RunPlan, RunResult } from "./run.js";
import { schedule, smallSchedule, describeFault, type Fault } from "./schedule.js";
import { writeTable } from "./table.js";

interface Flags {
  readonly seed: string;
  readonly only?: string;
  readonly small?: true;
  readonly loopback?: true;
  readonly nats?: string;
  readonly key: string;
  readonly memory: string;
  readonly dir?: string;
  readonly write?: true;
}

const command = new Command("npm run faults --")
  .description("measure how faults of servers, agents, nodes and links affect signing")
  .option("--seed <number>", "chooses who is hit, and when", "1")
  .option("--only <names>", "of these faults, with commas")
  .option("--small", "few faults, and short ones: what npm run test:all does")
  .option("--loopback", "without networks of its own: nothing is cut off and no disk filled")
  .option("--nats <file>", "this nats-server instead of the installed one")
  .addOption(
    new Option("--bits, --key <type>", "the curve, or the size of an RSA key")
      .choices(Object.keys(keyTypes))
      .default("2048"),
  )
  .option("--memory <MiB>", "fail if a process's peak resident memory exceeds this", "150")
  .option("--dir <dir>", "keep logs, calls and history there; absent or empty")
  .option("--write", "update the failover times in docs/reference/performance.md")
  .addHelpText(
    "after",
    `\nFaults:\n${schedule.map((one) => `  ${one.name.padEnd(30)}${describeFault(one)}`).join("\n")}`,
  )
  .parse();
const flags = command.opts<Flags>();
if (!(Number(flags.memory) > 0)) command.error("--memory: expected a number of MiB");
process.exitCode = await main();

function chosen(): Fault[] {
  const all = flags.small === true ? smallSchedule : schedule;
  if (flags.only === undefined) return [...all];
  const names = flags.only.split(",");
  const unknown = names.find((name) => !all.some((fault) => fault.name === name));
  if (unknown !== undefined) command.error(`there is no fault ${unknown}; --help lists them`);
  return all.filter(({ name }) => names.includes(name));
}

async function main(): Promise<number> {
  const missing = flags.loopback ? "--loopback was given" : await whyNotIsolated();
  const wanted = chosen();
  const faults = wanted.filter(({ needsNetwork }) => missing === undefined || !needsNetwork);
  if (missing !== undefined) {
    const left = wanted.filter((fault) => !faults.includes(fault)).map(({ name }) => name);
    console.log(`no networks of our own (${missing}): left out ${left.join(", ") || "nothing"}`);
  }
  const dir =
    flags.dir === undefined ? await mkdtemp(join(tmpdir(), "thsm-f-")) : resolve(flags.dir);
  await mkdir(dir, { recursive: true });
  try {
    const plan: RunPlan = {
      dir,
      isIsolated: missing === undefined,
      natsServer: resolve(flags.nats ?? findNatsServer()),
      key: flags.key,
      maxMiB: Number(flags.memory),
      faults: faults.map(({ name }) => name),
      isSmall: flags.small === true,
    };
    const program = fileURLToPath(new URL("run.js", import.meta.url));
    const env = { ...process.env, THSM_SEED: flags.seed };
    const code = await runToTheEnd(plan.isIsolated, [program, JSON.stringify(plan)], env);
    if (flags.write === true && (code === 0 || code === 3)) {
      const result = JSON.parse(await readFile(join(dir, "result.json"), "utf8")) as RunResult;
      await writeTable(result.outcomes, plan.natsServer);
    }
    return code;
  } finally {
    if (flags.dir === undefined) await rm(dir, { recursive: true, force: true, maxRetries: 5 });
  }
}
