/** @module Runs key-calls.c, an application that stays logged in, and measures what its calls cost the cluster. */
import { spawn, type ChildProcessWithoutNullStreams } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { compile } from "../../test/support/compile.js";
import type { TestCluster } from "../../test/support/dev-cluster.js";
import type { BenchCluster } from "./bench-cluster.js";
import { growthPer, usageByKind, type KindUsage } from "./usage.js";

type Cluster = TestCluster | BenchCluster;

export interface Calls {
  readonly action: "find" | "sign" | "generate";
  /** The number of the first key. By default 0, and an unused one for a generation. */
  readonly first?: number;
  readonly keys?: number;
  readonly threads?: number;
}

/** CPU ms by the kind of process. */
export type Cost = Readonly<Record<string, number>>;

/** Above the numbers of synthetic keys. */
const firstUnused = 2 ** 30;

export class Application {
  readonly #cluster: Cluster;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  readonly #closed: Promise<unknown>;
  #errors = "";

  private constructor(cluster: Cluster, program: string) {
    this.#cluster = cluster;
    const env = { ...cluster.env, THSM_PKCS11_DEBUG: "1" };
    this.#child = cluster.adopt(spawn(program, [cluster.module], { env }));
    this.#closed = once(this.#child, "close");
    this.#child.stderr.on("data", (data) => (this.#errors = (this.#errors + data).slice(-2000)));
    // `call` reports why the program has ended.
    this.#child.stdin.on("error", () => undefined);
    this.#lines = createInterface(this.#child.stdout)[Symbol.asyncIterator]();
  }

  static async start(cluster: Cluster): Promise<Application> {
    const program = cluster.path("key-calls");
    if (!existsSync(program)) await compile("tools/bench/key-calls.c", program);
    return new Application(cluster, program);
  }

  /** Calls for so long, and at least once in each thread. Returns the number of calls. @throws if one fails */
  async call(calls: Calls, seconds: number = 0): Promise<number> {
    const isNew = calls.action === "generate";
    const { first = isNew ? firstUnused + randomInt(firstUnused) : 0, threads = 1 } = calls;
    const { action, keys = isNew ? firstUnused : 1 } = calls;
    this.#child.stdin.write(`${action} ${first} ${keys} ${threads} ${1000 * seconds}\n`);
    const line = await this.#lines.next();
    if (line.done !== true) return Number(line.value);
    await this.#closed;
    throw new Error(`${action}: ${this.#errors}`);
  }

  /** What one call costs this application and the cluster. */
  cost(calls: Calls, seconds: number): Promise<Cost> {
    return this.costOf(() => this.call(calls, seconds));
  }

  /** `work` returns the number by which the cost is divided. */
  costOf(work: () => Promise<number>): Promise<Cost> {
    return costOf(this.#cluster, { application: this.#child.pid }, work);
  }

  async stop(): Promise<void> {
    this.#child.stdin.end();
    await this.#closed;
  }
}

/** `work` returns the number by which the cost is divided. `others` adds processes outside the cluster. */
export async function costOf(
  cluster: Cluster,
  others: Readonly<Record<string, number | undefined>>,
  work: () => Promise<number>,
): Promise<Cost> {
  const usage = (): Promise<KindUsage> =>
    "processes" in cluster ? usageByKind(cluster.processes, others) : cluster.usage(others);
  const before = await usage();
  const count = await work();
  return growthPer(count, before.processors, (await usage()).processors);
}

export function totalOf(cost: Cost): number {
  return Object.values(cost).reduce((sum, one) => sum + one, 0);
}
