/** @module Measuring: the machine's own exponentiation, rates, latencies, processor time. */
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { fileURLToPath } from "node:url";
import type { HsmClient, KeyInfo, SignInput, SigningSession } from "../../src/client/index.js";
import { ThreadPool } from "../../src/base/util/thread-pool.js";

/** Linux counts processor time in hundredths of a second. */
const ticksPerSecond = 100;

/** One full-length secret exponentiation: what the nodes cannot avoid. */
export interface Exponentiation {
  readonly opensslMs: number;
  /** By the arithmetic that nodes pick here. */
  readonly usedMs: number;
}

export function meanOf(all: readonly Exponentiation[]): Exponentiation {
  const mean = (name: keyof Exponentiation): number =>
    all.reduce((sum, one) => sum + one[name], 0) / all.length;
  return { opensslMs: mean("opensslMs"), usedMs: mean("usedMs") };
}

/** Modulo the key's modulus, while every core does the same. */
export async function exponentiationOf({ modulus }: KeyInfo): Promise<Exponentiation> {
  const filename = fileURLToPath(new URL("exponentiation.js", import.meta.url));
  const cores = availableParallelism();
  const threads = new ThreadPool<Uint8Array, Exponentiation>({
    filename,
    name: "timeExponentiation",
    minThreads: cores,
    maxThreads: cores,
  });
  try {
    return meanOf(await Promise.all(Array.from({ length: cores }, () => threads.run(modulus))));
  } finally {
    await threads.destroy();
  }
}

/** A name server's input for such a key: a digest, or with Ed25519 a whole RRset. */
export function inputFor({ algorithm }: KeyInfo): Omit<SignInput, "keyId"> {
  if (algorithm === "ed25519") return { encoding: "eddsa", data: someBytes(200) };
  const data = someBytes(32);
  return algorithm === "rsa"
    ? { encoding: "pkcs1v15", hash: "sha256", data }
    : { encoding: "ecdsa", hash: "sha256", data };
}

let supply = Buffer.alloc(0);

/** Random. Drawn for each call alone they cost more than the call, and the nodes share these cores. */
function someBytes(length: number): Uint8Array {
  if (supply.length < length) supply = randomBytes(1 << 14);
  const bytes = supply.subarray(0, length);
  supply = supply.subarray(length);
  return bytes;
}

export interface Load {
  /** Signatures a second. */
  readonly rate: number;
  readonly signatures: number;
  /** Those of the warm-up, too: what processor time was spent on. */
  readonly all: number;
  /** Milliseconds of each signature, ascending. */
  readonly latencies: readonly number[];
}

/** What is begun before a measurement, so that the queues are as full as they will be. */
export const warmUpSeconds = 5;

/**
 * Keeps `inFlight` calls open for `seconds`, after a warm-up. One at the edge counts by the part of its time that
 * lies within: left out, `inFlight` of them would be missing, which is half of all with 4096 bits.
 */
export async function load(
  session: SigningSession,
  key: KeyInfo,
  inFlight: number,
  seconds: number,
  before: number = warmUpSeconds,
): Promise<Load> {
  const latencies: number[] = [];
  let [all, counted, counting] = [0, 0, 0];
  const begin = performance.now() + before * 1000;
  const end = begin + seconds * 1000;
  const worker = async (): Promise<void> => {
    for (;;) {
      const start = performance.now();
      // The last ones that count must not have the nodes to themselves.
      if (start >= end && counting === 0) return;
      if (start < end) counting += 1;
      try {
        await session.sign({ keyId: key.keyId, ...inputFor(key) });
      } finally {
        if (start < end) counting -= 1;
      }
      const now = performance.now();
      all += 1;
      counted += Math.max(0, Math.min(now, end) - Math.max(start, begin)) / (now - start);
      if (start >= begin && now <= end) latencies.push(now - start);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, worker));
  latencies.sort((a, b) => a - b);
  return { rate: counted / seconds, signatures: latencies.length, all, latencies };
}

/**
 * Some thousand small requests: processes run their code slowly until it is compiled, which a signer in service
 * never sees. With few in flight each signature is a request.
 */
export async function warmUp(client: HsmClient): Promise<void> {
  const key = await client.generateKey({ token: "dns", label: "warm", modulusBits: 1024 });
  const session = await client.openSession("dns", "bench");
  await load(session, key, 4, 20);
  await session.close();
}

/** Of an even number of values, the mean of the middle two, because the upper one would bias a short run. */
export function middleOf(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  return ((sorted[(sorted.length - 1) >> 1] ?? 0) + (sorted[sorted.length >> 1] ?? 0)) / 2;
}

/** The value below which a share `q` of the samples lies. */
export function quantile(samples: readonly number[], q: number): number {
  const sorted = samples.toSorted((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * q))] ?? Number.NaN;
}

/**
 * Processor time of a process, or of one of its threads, so far, in milliseconds. `stat` rounds down by up to 20 ms.
 * `schedstat` is exact, but omits the threads that have ended. Neither is too high, so the larger one is the better.
 */
export async function processorMs(pid: number, thread?: number): Promise<number> {
  const tasks = `/proc/${pid}/task`;
  const threads = thread === undefined ? readdirSync(tasks) : [thread];
  const exactMs = threads.reduce<number>((sum, one) => sum + scheduledMs(`${tasks}/${one}`), 0);
  const file = thread === undefined ? `/proc/${pid}/stat` : `${tasks}/${thread}/stat`;
  return Math.max(exactMs, await userAndSystemMs(file, 11));
}

function scheduledMs(task: string): number {
  try {
    return parseInt(readFileSync(`${task}/schedstat`, "utf8"), 10) / 1e6;
  } catch {
    // The thread has just ended, or the kernel has no such file.
    return 0;
  }
}

/** Processor time of this process's children that have ended, in milliseconds. */
export function childrenMs(): Promise<number> {
  return userAndSystemMs("/proc/self/stat", 13);
}

async function userAndSystemMs(file: string, field: number): Promise<number> {
  const stat = await readFile(file, "utf8");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return ((Number(fields[field]) + Number(fields[field + 1])) * 1000) / ticksPerSecond;
}

/** Resident memory of a process in MiB: now, or the most that the kernel has seen. */
export async function residentMiB(
  pid: number,
  field: "VmRSS" | "VmHWM" = "VmRSS",
): Promise<number> {
  const status = await readFile(`/proc/${pid}/status`, "utf8");
  return Number(new RegExp(String.raw`${field}:\s+(\d+)`).exec(status)?.[1] ?? Number.NaN) / 1024;
}
