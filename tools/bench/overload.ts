/**
 * @module `npm run bench -- overload` requests ten times as many signatures as the nodes can make, for a minute. It
 * reports the throughput, the effect on another token, and the time to recover.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import {
  connect,
  type HsmClient,
  type KeyInfo,
  type SigningSession,
} from "../../src/client/index.js";
import { silentLogger } from "../../src/base/log.js";
import { TestCluster } from "../../test/support/dev-cluster.js";
import { note, readFlags } from "./command-line.js";
import { addClients } from "./crowd.js";
import type { Flood, FloodOrder } from "./flood.js";
import { inputFor, load, quantile, warmUp, warmUpSeconds } from "./measure.js";

const usage = `npm run bench -- overload [--seconds 60] [--times 10] [--sessions 20] [--bits 2048]

  --seconds N   how long
  --times N     so many times as many calls as the nodes can answer
  --sessions N  programs that make them
  --bits N      of both tokens' keys`;
const names = ["n1", "n2", "n3", "n4", "n5"];
const inFlight = 64;
const measuredSeconds = 10;
/** Before and after: together about as long as the overload, or one good moment of the machine would set the measure. */
const bestSeconds = 25;

type Options = Readonly<Record<"seconds" | "times" | "sessions" | "bits", number>>;

const options = readFlags(usage, ["seconds", "times", "sessions", "bits"], (typed) => ({
  seconds: typed.number("seconds", 60, 3600),
  times: typed.number("times", 10, 100),
  sessions: typed.number("sessions", 20, 1000),
  bits: typed.number("bits", 2048, 4096),
}));
if (options !== undefined) await measure(options);

async function measure({ seconds, times, sessions, bits }: Options): Promise<void> {
  const cluster = await TestCluster.start({ parties: names.length, threshold: 3 });
  try {
    const first = await cluster.client();
    const other = await otherClient(cluster);
    const [mine, theirs] = await Promise.all([
      first.generateKey({ token: "dns", label: "busy", modulusBits: bits }),
      other.generateKey({ token: "other", label: "calm", modulusBits: bits }),
    ]);
    note("warming up");
    await warmUp(first);
    const otherSession = await other.openSession("other", "calm");
    const session = await first.openSession("dns", "busy");
    note("measuring what the nodes can do, and one call alone");
    const usualMs = quantile((await load(session, mine, 1, measuredSeconds)).latencies, 0.5);
    const beside = await both(
      () => load(session, mine, inFlight, measuredSeconds),
      () => load(otherSession, theirs, inFlight, measuredSeconds),
    );
    const best = await load(session, mine, inFlight, bestSeconds);
    const rate = times * best.rate;
    note(`${rate.toFixed(0)} calls a second for ${seconds} s`);
    // The other token's load warms up for some seconds.
    const order = { key: mine, rate, seconds: seconds + warmUpSeconds, sessions };
    const during = await both(
      () => flood(cluster, order),
      () => load(otherSession, theirs, inFlight, seconds),
    );
    const recoveredS = await recovery(session, mine, usualMs);
    // A machine's speed changes within a minute.
    const again = await load(session, mine, inFlight, bestSeconds);
    const { rate: come, callRate, failures } = during[0];
    const inTime = come + during[1].rate;
    const rows: [string, string][] = [
      [
        "the most that the nodes sign, before and after, sig/s",
        `${best.rate.toFixed(0)}, ${again.rate.toFixed(0)}`,
      ],
      ["calls under overload", `${callRate.toFixed(0)} a second`],
      ["in time, both tokens, sig/s", inTime.toFixed(0)],
      ["of their mean", ((2 * inTime) / (best.rate + again.rate)).toFixed(2)],
      ["of the greater", (inTime / Math.max(best.rate, again.rate)).toFixed(2)],
      ["the other token beside 64 callers, sig/s", beside[1].rate.toFixed(0)],
      ["the other token under overload, sig/s", during[1].rate.toFixed(0)],
      ["its calls, p50 ms", quantile(during[1].latencies, 0.5).toFixed(0)],
      ["calls alone as fast as before after, s", recoveredS.toFixed(1)],
      [
        "failed calls",
        Object.entries(failures)
          .map(([code, count]) => `${count} ${code}`)
          .join(", "),
      ],
    ];
    console.log(rows.map(([what, value]) => `| ${what} | ${value} |`).join("\n"));
    await Promise.all([first, other].map((one) => one.close()));
  } finally {
    await cluster.close();
  }
}

async function otherClient(cluster: TestCluster): Promise<HsmClient> {
  const [configFile = ""] = await addClients(cluster, 1, "other");
  for (const name of names) {
    await cluster.processes.stop(name);
    await cluster.startNode(name);
  }
  const client = await connect({ configFile, log: silentLogger });
  await client.keys("other");
  return client;
}

async function both<A, B>(one: () => Promise<A>, other: () => Promise<B>): Promise<[A, B]> {
  return await Promise.all([one(), other()]);
}

/** Runs in its own process, which abandons the open calls when the time is over. */
async function flood(cluster: TestCluster, order: FloodOrder): Promise<Flood> {
  const child = cluster.adopt(
    fork(fileURLToPath(new URL("flood.js", import.meta.url)), [], { env: cluster.env }),
  );
  child.send(order);
  const [result] = (await once(child, "message")) as [Flood];
  child.kill("SIGKILL");
  return result;
}

/** Seconds until a call alone takes no longer than twice the usual time. */
async function recovery(session: SigningSession, key: KeyInfo, usualMs: number): Promise<number> {
  const beganMs = performance.now();
  for (;;) {
    const startMs = performance.now();
    await session.sign({ keyId: key.keyId, ...inputFor(key) }).catch(() => undefined);
    const now = performance.now();
    if (now - startMs <= 2 * usualMs) return (startMs - beganMs) / 1000;
  }
}
