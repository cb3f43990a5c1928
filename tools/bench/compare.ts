/**
 * @module Compares the speed of two builds. They sign in turns, each on its own cluster, so that other load on the
 * machine affects both. Only the ratios of consecutive turns count.
 */
import { fork, type ChildProcess } from "node:child_process";
import { fileURLToPath } from "node:url";
import { findNatsServer } from "../../src/admin/dev/programs.js";
import { packageFolder } from "../../src/base/package.js";
import type { TurnResult, Start, Turn } from "./build-process.js";
import { checkoutOf } from "./builds.js";

export interface Comparison {
  readonly quorum: string;
  readonly kinds: readonly string[];
  /** Of each turn. */
  readonly seconds: number;
  readonly inFlight: readonly number[];
  readonly note: (text: string) => void;
}

type Answer = { readonly result: TurnResult } | { readonly error: string };

/** Each has two turns, in the order ABBA: what grows steadily meanwhile cancels out. */
const rounds = 3;

export async function compareWith(
  other: string,
  { quorum, kinds, seconds, inFlight, note }: Comparison,
): Promise<void> {
  const [threshold = 0, parties = 0] = quorum.split("-of-").map(Number);
  const before = new BuildProcess(await checkoutOf(other));
  const now = new BuildProcess(packageFolder);
  try {
    note("starting two clusters");
    const start = { parties, threshold, kinds };
    for (const one of [before, now]) await one.ask({ start });
    console.log(
      `${quorum}, now : ${other}, geometric means of ${2 * rounds} pairs ± standard error\n\n` +
        "| key | in flight | sig/s before | now | ratio | p50 | CPU of a signature | of it nodes | nats | client |\n" +
        "| --- | --------- | ------------ | --- | ----- | --- | ------------------ | ----------- | ---- | ------ |",
    );
    for (const kind of kinds) {
      for (const count of inFlight) {
        const pairs: [TurnResult, TurnResult][] = [];
        for (let round = 0; round < rounds; round++) {
          note(`${kind}, ${count} in flight, round ${round + 1} of ${rounds}`);
          const turn = { kind, inFlight: count, seconds };
          const first = await before.ask({ turn });
          const second = await now.ask({ turn });
          const third = await now.ask({ turn });
          pairs.push([first, second], [await before.ask({ turn }), third]);
        }
        console.log(rowOf(kind, count, pairs));
      }
    }
  } finally {
    await Promise.all([before.end(), now.end()]);
  }
}

function rowOf(
  kind: string,
  count: number,
  pairs: readonly (readonly [TurnResult, TurnResult])[],
): string {
  const mean = (of: (pair: readonly [TurnResult, TurnResult]) => number): string =>
    (pairs.reduce((sum, pair) => sum + of(pair), 0) / pairs.length).toFixed(0);
  const ratio = (name: keyof TurnResult): string => {
    const logs = pairs.map(([before, now]) => Math.log(now[name] / before[name]));
    const middle = logs.reduce((sum, one) => sum + one, 0) / logs.length;
    const spread = logs.reduce((sum, one) => sum + (one - middle) ** 2, 0) / (logs.length - 1);
    const error = Math.sqrt(spread / logs.length) * Math.exp(middle);
    return `${Math.exp(middle).toFixed(2)} ± ${error.toFixed(2)}`;
  };
  const cells = [
    kind,
    count,
    mean(([before]) => before.rate),
    mean(([, now]) => now.rate),
    ratio("rate"),
    ratio("p50Ms"),
    ratio("processorMs"),
    ratio("nodesMs"),
    ratio("natsMs"),
    ratio("clientMs"),
  ];
  return `| ${cells.join(" | ")} |`;
}

class BuildProcess {
  readonly #process: ChildProcess;
  readonly #ended: Promise<Answer>;

  constructor(build: string) {
    // The other build has no .tools, and would find another nats-server.
    const env = { ...process.env, THSM_NATS_SERVER: findNatsServer() };
    this.#process = fork(fileURLToPath(new URL("build-process.js", import.meta.url)), [build], {
      env,
    });
    this.#ended = new Promise((settle) => {
      this.#process.once("exit", () => settle({ error: "it has ended" }));
    });
  }

  async ask(task: { start: Start } | { turn: Turn } | { end: true }): Promise<TurnResult> {
    const answer = new Promise<Answer>((settle) => this.#process.once("message", settle));
    this.#process.send(task);
    const reply = await Promise.race([answer, this.#ended]);
    if ("error" in reply) throw new Error(`one of the builds: ${reply.error}`);
    return reply.result;
  }

  async end(): Promise<void> {
    if (this.#process.exitCode === null) await this.ask({ end: true }).catch(() => undefined);
    this.#process.kill();
  }
}
