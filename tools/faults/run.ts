/** @module Injects the faults in order, and then audits the log. `main.ts` starts it in its own process. */
import { appendFile, mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Chance } from "../../test/support/random.js";
import { keyTypeOf } from "../bench/sign-load.js";
import { FaultCluster } from "./cluster.js";
import { World } from "./injections.js";
import { agentNames, nodeNames, serverNames } from "./hosts.js";
import { loopback, ownNetwork } from "./network.js";
import { describe, judgeAll, type Course, type Outcome } from "./outcome.js";
import { examine, type Findings } from "./record.js";
import { schedule, smallSchedule, describeFault, type Fault } from "./schedule.js";

export interface RunPlan {
  /** An empty directory. */
  readonly dir: string;
  readonly isIsolated: boolean;
  readonly natsServer: string;
  readonly key: string;
  readonly maxMiB: number;
  readonly faults: readonly string[];
  readonly isSmall: boolean;
}

/** What a run leaves in `result.json`. */
export interface RunResult {
  readonly outcomes: readonly Outcome[];
  readonly findings: Findings;
}

const restMs = 1000;
/** When `thsm status` is asked: what is away is missed by then, and is away for some seconds more. */
const askMs = 4000;
/** With streams this small, the auditor archives and the agents trim every minute or two, during the faults. */
const archiving = { storage: 32 << 20, archiveSeconds: 10, agents: { retention: "1m" } };
const begun = Date.now();

const plan = JSON.parse(process.argv[2] ?? "") as RunPlan;
// The parent has exited, so stop all processes of this run.
process.stdin.on("end", () => process.exit(1)).resume();
process.on("SIGINT", () => undefined);
const isKept = await run();
process.exit(isKept ? 0 : 3);

function print(text: string): void {
  const seconds = ((Date.now() - begun) / 1000).toFixed(0).padStart(4);
  process.stdout.write(`${seconds} s  ${text}\n`);
}

async function run(): Promise<boolean> {
  const { dir, isIsolated, natsServer } = plan;
  const network = isIsolated ? await ownNetwork(dir) : loopback();
  print(
    "starting three servers with agents, five nodes, an auditor, the PKCS#11 daemon, and two programs that sign",
  );
  const faults = (plan.isSmall ? smallSchedule : schedule).filter(({ name }) =>
    plan.faults.includes(name),
  );
  const floods = faults.filter(({ isFlood }) => isFlood);
  const hasFlooder = floods.length > 0;
  const cluster = await FaultCluster.start({ dir, network, natsServer, hasFlooder, ...archiving });
  await cluster.startMembers();
  await cluster.startLoads(keyTypeOf(plan.key));
  await cluster.startArchiving();
  const world = new World(cluster, new Chance("faults"));
  await mkdir(join(dir, "status"));
  const courses: Course[] = [];
  const inject = async (fault: Fault): Promise<void> => {
    courses.push(await suffer(world, fault));
    const outcome = judgeAll(courses, await cluster.calls()).at(-1);
    if (outcome !== undefined) print(describe(outcome));
  };
  for (const fault of faults.filter(({ isFlood }) => !isFlood)) await inject(fault);
  print("ending the programs, verifying the history");
  await cluster.endLoads();
  const findings = await examine(cluster, await cluster.calls(), await cluster.publicKey());
  print(await describeAgents(cluster));
  // The limit on memory does not hold during a flood.
  const { peaks } = cluster;
  if (hasFlooder) await cluster.resumeLoads();
  for (const fault of floods) await inject(fault);
  const calls = await cluster.calls();
  const outcomes = judgeAll(courses, calls);
  await writeFile(
    join(dir, "result.json"),
    JSON.stringify({ outcomes, findings } satisfies RunResult),
  );
  return report(
    outcomes,
    findings,
    peaks,
    calls.filter(({ signature }) => signature !== undefined).length,
  );
}

async function suffer(world: World, fault: Fault): Promise<Course> {
  const { cluster } = world;
  const exits = cluster.exits;
  const { seconds = 0 } = fault;
  print(`${fault.name}: ${describeFault(fault)}`);
  const begin = Date.now();
  const { unreachable, note = "", heal, outages, unnamed: missed = [] } = await fault.inject(world);
  const isToAsk = seconds >= 2 * (askMs / 1000);
  const asked = isToAsk ? askStatus(cluster, fault, unreachable) : Promise.resolve([]);
  await sleep(Math.max(0, begin + seconds * 1000 - Date.now()));
  if (fault.lastsUntilSigning === true && !(await cluster.signsAgain(Date.now()))) {
    throw new Error(`${fault.name}: not every caller signs while the fault lasts`);
  }
  await heal();
  const healed = Date.now();
  await cluster.healthy();
  const isSigning = await cluster.signsAgain(Date.now());
  await sleep(restMs);
  const unnamed = [...missed, ...(await asked)];
  const parts = [unreachable.join(" "), note, isSigning ? "" : "NOT EVERYBODY SIGNS again"];
  const summary = parts.filter((one) => one !== "").join("; ");
  const whole = fault.promised.isOutage === true ? [{ from: begin, to: healed }] : [];
  return {
    fault,
    begin,
    healed,
    outages: outages ?? whole,
    exits: cluster.exits - exits,
    unnamed,
    note: summary,
  };
}

/**
 * Asks `thsm status` while something is wrong. Returns the servers and nodes that its first line does not name though the
 * client cannot reach them; in an outage nobody can tell how the nodes are.
 */
async function askStatus(
  cluster: FaultCluster,
  { name, promised }: Fault,
  unreachable: readonly string[],
): Promise<string[]> {
  await sleep(askMs);
  const begin = Date.now();
  const { code, text } = await cluster.thsm("status", "--as", cluster.auditorConfig);
  const took = ((Date.now() - begin) / 1000).toFixed(1);
  await appendFile(join(plan.dir, "status", name), `exit ${code} after ${took} s\n${text}`);
  const [first = ""] = text.split("\n");
  const names = promised.isOutage === true ? serverNames : [...serverNames, ...nodeNames];
  return unreachable
    .filter((host) => names.includes(host))
    .filter((host) => !first.includes(host) && !first.includes(cluster.network.address(host)));
}

async function describeAgents(cluster: FaultCluster): Promise<string> {
  const logs = (await Promise.all(agentNames.map((name) => cluster.service(name).log()))).join("");
  const counts = ["receipt-stored", "stream-trimmed", "leader-handover"].map(
    (event) => `${logs.split(`"${event}"`).length - 1} ${event}`,
  );
  return `the agents logged ${counts.join(", ")}`;
}

function report(
  outcomes: readonly Outcome[],
  findings: Findings,
  peaks: Readonly<Record<string, number>>,
  signatures: number,
): boolean {
  const broken = outcomes.filter((one) => !one.isKept);
  const { audit, blames, wrong, withoutRequest, withoutShares, withoutResult } = findings;
  const above = (limit: number): string[] =>
    Object.entries(peaks).flatMap(([name, peak]) => (peak > limit ? [`${name} ${peak}`] : []));
  print(`peak resident MiB: ${above(0).join(", ")}`);
  const wrongs: readonly (readonly [readonly string[], string])[] = [
    [audit, "findings in the streams or the archive"],
    [findings.agents, "lasting warnings of agents"],
    [blames, "times an honest node was called suspect or culprit"],
    [wrong, "WRONG signatures"],
    [withoutRequest, "signatures without a stored request"],
    [withoutShares, "signatures without stored shares"],
    [withoutResult, "signatures without a result on record"],
    [above(plan.maxMiB), `processes with more than ${plan.maxMiB} MiB`],
  ];
  print(
    `${signatures} signatures; ${outcomes.length - broken.length} of ${outcomes.length} promises kept`,
  );
  for (const [found, what] of wrongs) {
    if (found.length === 0) continue;
    print(`${found.length} ${what}:`);
    for (const one of found.slice(0, 12)) process.stdout.write(`        ${one.slice(0, 200)}\n`);
  }
  return broken.length === 0 && wrongs.every(([found]) => found.length === 0);
}
