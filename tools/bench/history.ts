/**
 * @module `npm run bench -- history --messages 1000000`: what a long history, many keys and many clients cost those who start on
 * them, sign and look. Streams are filled as fast as they take it with what signatures leave, in its proportions. Starts are
 * measured before and after; signatures in turns with a second cluster that has none of it, so that a machine's moods fall on both.
 */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { startNats } from "../../src/admin/dev/cluster.js";
import type { HsmClient, KeyInfo } from "../../src/client/index.js";
import { readCluster } from "../../src/identity/cluster.js";
import { beatMs } from "../../src/node/monitoring/heartbeats.js";
import { developmentLimits } from "../../src/streams/layout/settings.js";
import { TestCluster } from "../../test/support/dev-cluster.js";
import { until } from "../../test/support/until.js";
import { configureAgent } from "../faults/install.js";
import { note, readFlags, tableOf } from "./command-line.js";
import { addClients, makeKeys, signBeside } from "./crowd.js";
import { fill } from "./fill.js";
import { inputFor, quantile, residentMiB, warmUp, warmUpSeconds } from "./measure.js";

const usage = `npm run bench -- history [--messages 1000000] [--keys N] [--clients N]

  --messages N  so many more are in the streams in the end
  --keys N      so many more RSA keys of 1024 bits; they sign in turns
  --clients N   so many more clients of the token, in another process; ten times a second one signs`;
/** Bytes of a message, more than on average. */
const perMessage = 1400;
const startCount = 5;
const turns = 20;
const turnMs = 500;
const lookMs = 10_000;
const minuteMs = 60_000;
const names = ["n1", "n2", "n3"] as const;

interface Options {
  readonly messages: number;
  readonly keys: number;
  readonly clients: number;
}

interface Starts {
  readonly natsMiB: number;
  readonly natsStartS: number;
  readonly nodeStartS: number;
  readonly nodeMiB: number;
  readonly statusS: number;
}

interface Latency {
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** Signs for so long, one at a time, and returns the milliseconds of each. */
type Signer = (ms: number) => Promise<number[]>;

type Figures = Latency & { readonly starts: readonly Starts[] };

const options = readFlags(usage, ["messages", "keys", "clients"], (typed): Options => {
  const wanted = {
    messages: typed.number("messages", 0, 100_000_000, 0),
    keys: typed.number("keys", 0, 10_000, 0),
    clients: typed.number("clients", 0, 1000, 0),
  };
  const isNothing = Object.values(wanted).every((one) => one === 0);
  return isNothing ? { ...wanted, messages: 1_000_000 } : wanted;
});
if (options !== undefined) await measure(options);

async function measure(wanted: Options): Promise<void> {
  const limits = { ...developmentLimits };
  for (const kind of ["requests", "shares", "audit"] as const) {
    limits[kind] = Math.max(limits[kind], wanted.messages * perMessage);
  }
  const cluster = await TestCluster.start({ parties: names.length, threshold: 2, limits });
  try {
    // `fill` is a flood.
    await configureAgent(join(cluster.dir, "nats"), { enforceBudgets: false });
    const { client, key } = await firstKey(cluster);
    const before = await starts(cluster);
    if (wanted.messages > 0) await fillStreams(cluster, key, wanted.messages);
    const keys = await makeKeys(client, wanted.keys, (done) => note(`${done} keys`));
    const others = wanted.clients === 0 ? [] : await crowd(cluster, wanted.clients);
    // Before they connect: on their one thread they could not all log in again in the time that NATS gives them.
    const after = await starts(cluster);
    const endOthers = others.length === 0 ? undefined : await signBeside(cluster, others);
    const [few, many] = await besideAnEmptyOne(await signerOf(client, [key, ...keys]));
    await endOthers?.();
    console.log(
      table(wanted, [
        { starts: before, ...few },
        { starts: after, ...many },
      ]),
    );
    await client.close();
  } finally {
    await cluster.close();
  }
}

async function firstKey(cluster: TestCluster): Promise<{ client: HsmClient; key: KeyInfo }> {
  const client = await cluster.client();
  const key = await client.generateKey({ token: "dns", label: "bench", modulusBits: 1024 });
  return { client, key };
}

async function fillStreams(cluster: TestCluster, key: KeyInfo, messages: number): Promise<void> {
  // The auditor would spend the processors on reporting each of these unsigned messages.
  await cluster.processes.stop("archive");
  const beganMs = performance.now();
  await fill(cluster.dir, key, messages, (done) => {
    const rate = (1000 * done) / (performance.now() - beganMs);
    note(`${done} of ${messages} messages, ${rate.toFixed(0)} a second`);
  });
  await caughtUp(cluster);
}

async function crowd(cluster: TestCluster, count: number): Promise<string[]> {
  note(`letting ${count} clients in`);
  const files = await addClients(cluster, count);
  for (const name of names) await startAgain(cluster, name);
  return files;
}

/** Several: one alone says more of the machine's mood than of the start. */
async function starts(cluster: TestCluster): Promise<Starts[]> {
  const all: Starts[] = [];
  while (all.length < startCount) all.push(await startOnce(cluster));
  return all;
}

async function startOnce(cluster: TestCluster): Promise<Starts> {
  const { processes, dir } = cluster;
  await processes.stop("nats");
  const members = await readCluster(join(dir, "provisioner", "cluster.toml"));
  const natsStartS = await timed(() => startNats(dir, members, processes));
  const natsMiB = await memory(cluster, "nats");
  const nodeStartS = await startAgain(cluster, "n1");
  const nodeMiB = await memory(cluster, "n1");
  // Of a node that has not beaten twice yet, status waits for that.
  await sleep(2 * beatMs);
  const statusS = await timed(async () => {
    const { code, text } = await cluster.thsm("status");
    if (code !== 0) note(text);
  });
  note(`a node has started in ${nodeStartS.toFixed(1)} s, status took ${statusS.toFixed(1)} s`);
  return { natsMiB, natsStartS, nodeStartS, nodeMiB, statusS };
}

/** The latency of a new cluster, and that of this signer. */
async function besideAnEmptyOne(signer: Signer): Promise<[Latency, Latency]> {
  const empty = await TestCluster.start({ parties: names.length, threshold: 2 });
  try {
    const { client, key } = await firstKey(empty);
    const other = await signerOf(client, [key]);
    note("signing one by one, in turns");
    const [few, many]: [number[], number[]] = [[], []];
    for (let turn = 0; turn < turns; turn++) {
      few.push(...(await other(turnMs)));
      many.push(...(await signer(turnMs)));
    }
    await client.close();
    return [latencyOf(few), latencyOf(many)];
  } finally {
    await empty.close();
  }
}

function latencyOf(ms: readonly number[]): Latency {
  return { p50Ms: quantile(ms, 0.5), p99Ms: quantile(ms, 0.99) };
}

/** Returns after how many seconds the node serves. */
async function startAgain(cluster: TestCluster, name: string): Promise<number> {
  const serving = async (): Promise<number> =>
    (await cluster.log(name)).match(/"msg":"serving"/g)?.length ?? 0;
  const before = await serving();
  await cluster.processes.stop(name);
  return await timed(async () => {
    await cluster.startNode(name);
    await until(`${name} serves`, async () => (await serving()) > before, 10 * minuteMs);
  });
}

/** Warmed up, and each key has had its turn. */
async function signerOf(client: HsmClient, keys: readonly KeyInfo[]): Promise<Signer> {
  note("warming up");
  await warmUp(client);
  const session = await client.openSession("dns", "bench");
  let signed = 0;
  const signer: Signer = async (ms) => {
    const latencies: number[] = [];
    for (const endMs = performance.now() + ms; performance.now() < endMs;) {
      const key = keys[signed++ % keys.length];
      if (key === undefined) throw new RangeError("no key signs");
      const startMs = performance.now();
      await session.sign({ keyId: key.keyId, ...inputFor(key) });
      latencies.push(performance.now() - startMs);
    }
    return latencies;
  };
  for (let left = keys.length; left > 0;) left -= (await signer(1000 * warmUpSeconds)).length;
  return signer;
}

/** Until nothing of THSM_REQ waits for any node. */
async function caughtUp(cluster: TestCluster): Promise<void> {
  interface Status {
    readonly nodes?: readonly { readonly lag?: number }[];
  }
  await until(
    "the nodes have read all",
    async () => {
      // Each look takes from the nodes what a core does in half a second.
      await sleep(lookMs);
      const { stdout } = await cluster.thsm("--json", "status");
      // Without them when a busy server has not let it in.
      const { nodes = [{}] } = JSON.parse(stdout.toString("utf8")) as Status;
      const lag = Math.max(...nodes.map((one) => one.lag ?? Infinity));
      note(`the slowest node has ${lag} requests to read`);
      return lag === 0;
    },
    60 * minuteMs,
  );
}

async function timed(action: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now();
  await action();
  return (performance.now() - beganMs) / 1000;
}

async function memory({ processes }: TestCluster, name: string): Promise<number> {
  const pid = await processes.find(name);
  return pid === undefined ? Number.NaN : await residentMiB(pid);
}

function table({ messages, keys, clients }: Options, both: readonly Figures[]): string {
  const more = Object.entries({ messages, keys, clients }).filter(([, count]) => count > 0);
  const rows: [string, (one: Figures) => string][] = [
    ["start of nats-server, s", spread("natsStartS", 1)],
    ["its memory, MiB", spread("natsMiB", 0)],
    ["start of a node, s", spread("nodeStartS", 1)],
    ["the node's memory, MiB", spread("nodeMiB", 0)],
    ["`thsm status`, s", spread("statusS", 1)],
    ["a signature alone, p50 ms", (one) => one.p50Ms.toFixed(1)],
    ["p99 ms", (one) => one.p99Ms.toFixed(1)],
  ];
  const head = `${more.map(([name, count]) => `${count} ${name}`).join(", ")} more`;
  return tableOf(
    ["", "hardly anything", head],
    rows.map(([name, of]) => [name, ...both.map(of)]),
  );
}

/** The median, and the most. */
function spread(name: keyof Starts, digits: number): (figures: Figures) => string {
  return (figures) => {
    const all = figures.starts.map((one) => one[name]);
    return `${quantile(all, 0.5).toFixed(digits)}, at most ${Math.max(...all).toFixed(digits)}`;
  };
}
