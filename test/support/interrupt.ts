/**
 * @module Kills a real `thsm` command with SIGKILL at a chosen instant, for tests that then repeat the command.
 *
 * An instant is named after what comes next, such as `create PATH`, `write`, `rename PATH`, `unlink PATH`, `publish SUBJECT`,
 * `start PROGRAM` or `exit`. Only `renamed PATH` and `running PROGRAM` are named after what has just happened.
 */
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { thsmProgram } from "./commands.js";
import { Chance } from "./random.js";
import { run, type Outcome, type RunOptions } from "./run.js";
import { isSlow } from "./slow.js";

/** A kill at one of the others leaves the same files as a kill at the next instant. */
const distinct = /^(?!sync|renamed)/;

export interface InterruptOptions extends RunOptions {
  /** Only the instants whose names match count. */
  readonly only?: RegExp;
}

export interface Interrupted extends Outcome {
  /** The names of the instants that the command reached. If `code` is −1, it was killed at the last one. */
  readonly instants: string[];
}

/** The flag for NODE_OPTIONS that kills any program at its instant number `at`, counted from 1. `log` is a file for their names. */
export function killFlag(at: number, only: RegExp = distinct, log?: string): string {
  const url = new URL("kill-at-instant.js", import.meta.url);
  const runOnMs = `${new Chance(`instant ${at}`).below(20)}`;
  const query = { at: `${at}`, only: only.source, runOnMs, ...(log !== undefined && { log }) };
  url.search = new URLSearchParams(query).toString();
  return `--import=${url.href}`;
}

/** Runs `thsm`, and kills it at its instant number `at`. A run with fewer instants ends by itself. */
export async function interrupt(
  words: readonly string[],
  at: number,
  { only, env = process.env, ...options }: InterruptOptions = {},
): Promise<Interrupted> {
  const directory = await mkdtemp(join(tmpdir(), "thsm-instants-"));
  const log = join(directory, "log");
  try {
    const all = { ...env, NODE_OPTIONS: `${env["NODE_OPTIONS"] ?? ""} ${killFlag(at, only, log)}` };
    const outcome = await run(process.execPath, [thsmProgram, ...words], { ...options, env: all });
    return { ...outcome, instants: (await readFile(log, "utf8")).split("\n").slice(0, -1) };
  } finally {
    await rm(directory, { recursive: true });
  }
}

/** Runs `thsm` to its end, and lists its instants. */
export function undisturbed(
  words: readonly string[],
  options?: InterruptOptions,
): Promise<Interrupted> {
  return interrupt(words, Infinity, options);
}

/**
 * The numbers of `few` seeded instants of an undisturbed run, and of the first one that matches each of `always`.
 * With SLOW=1, those of all instants.
 */
export function chooseInstants(
  name: string,
  { instants }: Interrupted,
  few: number,
  always: readonly RegExp[] = [],
): number[] {
  const all = instants.map((_, i) => i + 1);
  const fixed = always.map((pattern) => {
    const at = instants.findIndex((one) => pattern.test(one)) + 1;
    if (at === 0) throw new Error(`${name} has no instant ${pattern}: ${instants.join(", ")}`);
    return at;
  });
  if (isSlow) return all;
  const chosen = new Set([...fixed, ...new Chance(name).shuffled(all).slice(0, few)]);
  return all.filter((at) => chosen.has(at));
}
