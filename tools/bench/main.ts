/**
 * @module `npm run bench` measures signing end to end, with all processes on this machine, and compares it with the
 * limit that exponentiation sets. It writes bench/results.json.
 */
import { mkdir, writeFile } from "node:fs/promises";
import { availableParallelism, cpus } from "node:os";
import { keyAlgorithms } from "../../src/client/index.js";
import { arithmeticFor } from "../../src/scheme/index.js";
import { TestCluster } from "../../test/support/dev-cluster.js";
import { note, readFlags } from "./command-line.js";
import {
  exponentiationOf,
  load,
  meanOf,
  quantile,
  warmUp,
  type Exponentiation,
} from "./measure.js";
import { compareWith } from "./compare.js";
import { perSignature, usage } from "./usage.js";
import { isSlow } from "../../test/support/slow.js";

interface Row {
  /** Bits of an RSA key, or the kind of another. */
  readonly key: string;
  readonly quorum: string;
  /** Of RSA keys alone: what the machine's own arithmetic allows. */
  readonly exponentiationMs?: number;
  readonly limitPerSecond?: number;
  readonly signaturesPerSecond: number;
  readonly ratio?: number;
  /** The same two by the arithmetic that the nodes use, where those are by OpenSSL's. */
  readonly usedExponentiationMs?: number;
  readonly usedRatio?: number;
  /** With eight in flight, as a signer with eight threads has them. */
  readonly signaturesPerSecondOfEight: number;
  readonly singleP50Ms: number;
  readonly singleP99Ms: number;
  readonly processorMsPerSignature: Readonly<Record<string, number>>;
  readonly residentMiB: Readonly<Record<string, number>>;
}

const kinds = (
  process.env["BENCH_KEYS"] ??
  (isSlow ? "1024,2048,3072,4096,ed25519,p256" : "1024,2048,ed25519,p256")
).split(",");
const quorums = (process.env["BENCH_QUORUMS"] ?? (isSlow ? "2-of-3,3-of-5" : "3-of-5")).split(",");
const seconds = Number(process.env["BENCH_SECONDS"] ?? 10);
const inFlight = 64;
const fewInFlight = 8;
const cores = availableParallelism();

const help = `npm run bench -- [library] [--compare COMMIT]

  --compare COMMIT                   alternates between this checkout and that commit, or a built checkout
  BENCH_KEYS=1024,2048,ed25519,p256  the key types
  BENCH_QUORUMS=3-of-5               the clusters
  BENCH_SECONDS=10                   the length of one measurement
  SLOW=1                             selects all key types and clusters`;

const flags = readFlags(help, ["compare"], (typed) => ({ other: typed.text("compare") }));
if (flags?.other !== undefined) {
  for (const quorum of quorums) {
    await compareWith(flags.other, {
      quorum,
      kinds,
      seconds,
      inFlight: [inFlight, fewInFlight, 1],
      note,
    });
  }
} else if (flags !== undefined) await measureAll();

async function measureAll(): Promise<void> {
  const rows: Row[] = [];
  for (const quorum of quorums) rows.push(...(await measureCluster(quorum)));
  const arithmetic = arithmeticFor(256);
  console.log(`arithmetic: ${arithmetic}\n\n${table(rows)}`);
  await mkdir("bench", { recursive: true });
  const machine = { cores, processor: cpus()[0]?.model ?? "", node: process.version, arithmetic };
  const results = JSON.stringify({ machine, inFlight, rows }, null, 2);
  await writeFile("bench/results.json", `${results}\n`);
}

async function measureCluster(quorum: string): Promise<Row[]> {
  const [threshold = 0, parties = 0] = quorum.split("-of-").map(Number);
  note("starting a cluster");
  const cluster = await TestCluster.start({ parties, threshold });
  const { dir } = cluster;
  try {
    const client = await cluster.client();
    try {
      const measured: Row[] = [];
      note("warming up");
      await warmUp(client);
      for (const kind of kinds) {
        note(`making a key (${kind}), ${quorum}`);
        const algorithm = keyAlgorithms.find((one) => one === kind);
        const keyOptions = algorithm === undefined ? { modulusBits: Number(kind) } : { algorithm };
        const key = await client.generateKey({ token: "dns", label: "bench", ...keyOptions });
        const session = await client.openSession("dns", "bench");
        note(
          `signing for ${seconds} s with ${inFlight} in flight, then with ${fewInFlight}, then one by one`,
        );
        const isRsa = key.algorithm === "rsa";
        const first = isRsa ? [await exponentiationOf(key)] : [];
        const before = await usage(dir);
        const many = await load(session, key, inFlight, seconds);
        const after = await usage(dir);
        // Before and after: a virtual machine's processor has moods.
        const exponentiation = isRsa ? meanOf([...first, await exponentiationOf(key)]) : undefined;
        const few = await load(session, key, fewInFlight, seconds);
        const single = await load(session, key, 1, Math.min(seconds, 5));
        await session.close();
        measured.push({
          key: kind,
          quorum,
          ...(exponentiation === undefined ? {} : limitOf(threshold, exponentiation, many.rate)),
          signaturesPerSecond: many.rate,
          signaturesPerSecondOfEight: few.rate,
          singleP50Ms: quantile(single.latencies, 0.5),
          singleP99Ms: quantile(single.latencies, 0.99),
          processorMsPerSignature: perSignature(before, after, many.all),
          residentMiB: Object.fromEntries(
            Object.entries(after).map(([name, one]) => [name, Math.round(one.residentMiB)]),
          ),
        });
      }
      return measured;
    } finally {
      await client.close();
    }
  } finally {
    await cluster.close();
  }
}

function limitOf(
  threshold: number,
  { opensslMs, usedMs }: Exponentiation,
  rate: number,
): Partial<Row> {
  const limit = (ms: number): number => (1000 * cores) / (threshold * ms);
  return {
    exponentiationMs: opensslMs,
    limitPerSecond: limit(opensslMs),
    ratio: rate / limit(opensslMs),
    usedExponentiationMs: usedMs,
    usedRatio: rate / limit(usedMs),
  };
}

function table(measured: readonly Row[]): string {
  const head =
    "| key | quorum | T ms | limit sig/s | sig/s (64) | ratio | T used | its ratio | sig/s (8) | p50 ms (1) | p99 ms (1) | CPU ms/sig nodes | nats | client |";
  const rule = head.replaceAll(/[^|]/g, "-");
  const lines = measured.map((row) => {
    const cpu = row.processorMsPerSignature;
    const cells = [
      row.key,
      row.quorum,
      row.exponentiationMs?.toFixed(2),
      row.limitPerSecond?.toFixed(0),
      row.signaturesPerSecond.toFixed(0),
      row.ratio?.toFixed(2),
      row.usedExponentiationMs?.toFixed(2),
      row.usedRatio?.toFixed(2),
      row.signaturesPerSecondOfEight.toFixed(0),
      row.singleP50Ms.toFixed(1),
      row.singleP99Ms.toFixed(1),
      cpu["nodes"]?.toFixed(2),
      cpu["nats"]?.toFixed(2),
      cpu["client"]?.toFixed(2),
    ];
    return `| ${cells.join(" | ")} |`;
  });
  return [head, rule, ...lines].join("\n");
}
