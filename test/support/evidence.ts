/**
 * @module Collects the logs of the processes that a test file starts, in a directory that the runner keeps after a failure.
 * Without the runner, as in a benchmark, nothing is collected.
 */
import { ChildProcess, type StdioOptions } from "node:child_process";
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";
import type { Logger } from "../../src/base/log.js";

let directory: string | undefined;
let processes = 0;
const collectors = new Set<() => void>();

export function collectEvidenceIn(path: string): void {
  [directory, processes] = [path, 0];
  collectors.clear();
}

/** A process may end after its test file, while the runner deletes the directory. */
export function stopCollecting(): void {
  directory = undefined;
}

export function hasStartedProcesses(): boolean {
  return processes > 0;
}

/** Brings the directory up to date. */
export function collectEvidence(): void {
  for (const collect of collectors) attempt(collect);
}

/** Runs `collect` whenever a test fails, until the result is called. */
export function onFailure(collect: () => void): () => void {
  if (directory !== undefined) collectors.add(collect);
  return () => void collectors.delete(collect);
}

/**
 * For programs that open their own log, or that another program starts: keeps the files named *.log below `root`.
 * Call the result before you delete them.
 */
export function keepLogsBelow(root: string): () => void {
  const walk = (folder: string): void => {
    for (const entry of fs.readdirSync(folder, { withFileTypes: true })) {
      const path = join(folder, entry.name);
      if (entry.isDirectory()) attempt(() => walk(path));
      else if (entry.name.endsWith(".log")) attempt(() => copyLog(path));
    }
  };
  return onFailureAndAtEnd(() => walk(root));
}

export function writeLog(name: string, text: string | Uint8Array, flag: "a" | "w" = "a"): void {
  attempt(() => fs.writeFileSync(fileOf(name), text, { flag }));
}

/** For a member that runs in the test's own process. */
export function evidenceLogger(name: string, bound: object = {}): Logger {
  const at = (level: number) => (fields: object, msg: string) =>
    attempt(() => {
      const line = { level, time: new Date(), ...bound, ...fields, msg };
      writeLog(name, `${JSON.stringify(line)}\n`);
    });
  const child = (fields: object): Logger => evidenceLogger(name, { ...bound, ...fields });
  return { debug() {}, info: at(30), warn: at(40), error: at(50), child };
}

/** A test may have deleted a log or changed its user, and must not fail because of that. */
function attempt(collect: () => void): void {
  try {
    if (directory !== undefined) collect();
  } catch {
    // The other logs are still useful.
  }
}

function onFailureAndAtEnd(collect: () => void): () => void {
  onFailure(collect);
  return () => {
    if (collectors.delete(collect)) attempt(collect);
  };
}

function fileOf(name: string): string {
  const flat = name.replace(/^\/|\.log$/g, "").replace(/[^\w.-]+/g, "_");
  return join(directory!, `${flat.slice(-200)}.log`);
}

function copyLog(path: string): void {
  const stat = fs.statSync(path);
  if (!stat.isFile()) return;
  const copy = fileOf(path);
  fs.copyFileSync(path, `${copy}.new`);
  fs.utimesSync(`${copy}.new`, stat.atime, stat.mtime);
  fs.renameSync(`${copy}.new`, copy);
}

interface Start {
  readonly args: readonly string[];
  readonly stdio?: StdioOptions;
}

/** `spawn`, `fork` and `exec` all call this method. The runner's tests fail if a release of Node.js changes it. */
export function watchProcesses(): void {
  const spawn = Reflect.get(ChildProcess.prototype, "spawn") as (start: Start) => unknown;
  Reflect.set(ChildProcess.prototype, "spawn", function (this: ChildProcess, start: Start) {
    const name = `${++processes}-${nameOf(start.args)}`;
    const given = start.stdio ?? "pipe";
    const stdio = typeof given === "string" ? [given, given, given] : [...given];
    const errors = stdio[2];
    if (errors === "ignore") attempt(() => (stdio[2] = fs.openSync(fileOf(name), "a")));
    else if (typeof errors === "number") attempt(() => watchFile(this, errors));
    try {
      return spawn.call(this, { ...start, stdio });
    } finally {
      if (stdio[2] !== errors) fs.closeSync(stdio[2] as number);
      watchOutput(this, name);
    }
  });
}

function watchFile(child: ChildProcess, descriptor: number): void {
  const path = fs.realpathSync(`/proc/self/fd/${descriptor}`);
  if (!fs.statSync(path).isFile()) return;
  child.once(
    "exit",
    onFailureAndAtEnd(() => copyLog(path)),
  );
  // A worker that is killed makes no copy, but it also deletes no log.
  fs.rmSync(fileOf(path), { force: true });
  fs.symlinkSync(path, fileOf(path));
}

function watchOutput(child: ChildProcess, name: string): void {
  const { stderr } = child;
  if (stderr) {
    // A listener would consume the data before the test has started to read.
    const push = stderr.push.bind(stderr);
    stderr.push = (chunk: Buffer | null) => {
      if (chunk !== null) writeLog(name, chunk);
      return push(chunk);
    };
  }
  child.once("exit", (code, signal) => {
    if (code === 0) return;
    // Tests end their processes with these signals.
    const level = /^SIG(TERM|KILL|INT)$/.test(signal ?? "") ? "notice" : "error";
    writeLog(name, `\n${level}: the process ended with ${signal ?? `code ${code}`}\n`);
  });
}

/** The program and its configuration file. Other arguments may be secrets. */
function nameOf(args: readonly string[]): string {
  const program = args.findLast((one) => /^\/.*\.m?js$/.test(one)) ?? args[0] ?? "";
  const config = args.find((one) => /^\/.*\.(toml|conf)$/.test(one));
  const place = config === undefined ? [] : [basename(dirname(config)), basename(config)];
  return [basename(program, ".js"), ...place].join("-");
}
