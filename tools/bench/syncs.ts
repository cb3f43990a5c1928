/** @module Counts the disk syncs of running processes with strace, which slows them down. */
import { spawn } from "node:child_process";
import { readFile } from "node:fs/promises";
import { note } from "./command-line.js";

export interface Syncs {
  readonly all: number;
  /** The part that writes the Raft logs and the state of NATS consumers. */
  readonly consumers: number;
}

/**
 * Counts from the moment at which `work` calls `begin` to its end. `file` receives the trace.
 * Returns undefined without calling `work` if strace is missing, or may not attach.
 */
export async function countSyncs(
  pids: readonly number[],
  file: string,
  work: (begin: () => void) => Promise<void>,
): Promise<Syncs | undefined> {
  const flags = ["-f", "-y", "-ttt", "-e", "trace=fsync,fdatasync", "-o", file, "-p", pids.join()];
  const strace = spawn("strace", flags, { stdio: ["ignore", "ignore", "pipe"] });
  let output = "";
  strace.on("error", (error) => (output += error.message));
  const ended = new Promise<false>((resolve) => strace.once("close", () => resolve(false)));
  const attached = new Promise<true>((resolve) => {
    strace.stderr.on("data", (data) => {
      output += data;
      if (pids.every((pid) => output.includes(`Process ${pid} attached`))) resolve(true);
    });
  });
  if (!(await Promise.race([attached, ended]))) {
    note(`cannot count syncs: install strace, and run as root (${output.trim()})`);
    return undefined;
  }
  let fromMs = Date.now();
  try {
    await work(() => (fromMs = Date.now()));
  } finally {
    strace.kill("SIGINT");
    await ended;
  }
  return syncsIn(await readFile(file, "utf8"), fromMs);
}

/** strace prints an interrupted call in two lines, of which only the first has the arguments. */
export function syncsIn(trace: string, fromMs: number): Syncs {
  const calls = [...trace.matchAll(/^\d+ +([\d.]+) f(?:data)?sync\((.*)$/gm)].filter(
    ([, seconds]) => 1000 * Number(seconds) >= fromMs,
  );
  const consumers = calls.filter(([, , path = ""]) => /\/C-R\d|\/obs\//.test(path));
  return { all: calls.length, consumers: consumers.length };
}
