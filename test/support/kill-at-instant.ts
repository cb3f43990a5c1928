/**
 * @module Preloaded into a program by interrupt.ts. Counts the instants at which the program is about to change something
 * outside itself, and kills it and its children at one of them. A clock would hardly ever hit the short windows.
 */
import { ChildProcess } from "node:child_process";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { Socket } from "node:net";
import { isMainThread } from "node:worker_threads";

type Method = (this: unknown, ...all: unknown[]) => unknown;

const query = new URL(import.meta.url).searchParams;
const only = new RegExp(query.get("only") ?? "");
const log = query.has("log") ? fs.openSync(query.get("log")!, "a+") : undefined;
const { fstatSync, readSync, writeSync } = fs;
/** A command may run further commands, which inherit this file through NODE_OPTIONS. */
const first = Number((process.env["THSM_TEST_FIRST_PROCESS"] ??= `${process.pid}`));
const children = new Set<ChildProcess>();
let reached = 0;

/** With a log, all processes of a command count together. */
function count(name: string): number {
  if (log === undefined) return ++reached;
  writeSync(log, `${name}\n`);
  const bytes = Buffer.alloc(fstatSync(log).size);
  readSync(log, bytes, 0, bytes.length, 0);
  return bytes.toString().split("\n").length - 1;
}

function instant(name: string, runOnMs: number = 0): void {
  if (!only.test(name) || count(name) !== Number(query.get("at"))) return;
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, runOnMs);
  for (const child of children) child.kill("SIGKILL");
  for (const pid of [first, process.pid]) process.kill(pid, "SIGKILL");
}

function wrap(
  owner: object,
  name: string,
  around: (call: () => unknown, all: unknown[]) => unknown,
) {
  const original = Reflect.get(owner, name) as Method;
  Reflect.set(owner, name, function (this: unknown, ...all: unknown[]) {
    return around.call(this, () => original.apply(this, all), all);
  });
}

function before(owner: object, name: string, describe: (all: unknown[]) => string[]): void {
  wrap(owner, name, (call, all) => {
    for (const one of describe(all)) instant(one);
    return call();
  });
}

async function watchFiles(): Promise<void> {
  const { O_CREAT, O_TRUNC } = fs.constants;
  const creates = (flags: unknown): boolean =>
    typeof flags === "number" ? (flags & (O_CREAT | O_TRUNC)) !== 0 : /[wa]/.test(String(flags));
  const changes = "appendFile chmod chown link rm rmdir truncate unlink writeFile".split(" ");
  for (const [owner, suffix] of [
    [fs.promises, ""],
    [fs, "Sync"],
  ] as const) {
    for (const name of changes)
      before(owner, name + suffix, ([path]) => [`${name} ${String(path)}`]);
    before(owner, `mkdir${suffix}`, ([path]) =>
      fs.existsSync(String(path)) ? [] : [`mkdir ${String(path)}`],
    );
    before(owner, `open${suffix}`, ([path, flags]) =>
      creates(flags) ? [`create ${String(path)}`] : [],
    );
    wrap(owner, `rename${suffix}`, (call, [, to]) => {
      const renamed = (): void => instant(`renamed ${String(to)}`);
      instant(`rename ${String(to)}`);
      const result = call();
      return result instanceof Promise ? result.then(renamed) : renamed();
    });
  }
  await using handle = await fs.promises.open(process.execPath);
  for (const name of ["write", "writeFile", "truncate", "sync"])
    before(Object.getPrototypeOf(handle) as object, name, () => [name]);
  syncBuiltinESMExports();
}

/** Subjects that start with `$` or `_` are those of NATS's own API and of replies. */
function watchPublications(): void {
  before(Socket.prototype, "write", ([data]) => {
    if (!(data instanceof Uint8Array)) return [];
    const found = Buffer.from(data)
      .toString("latin1")
      .matchAll(/^H?PUB ([^$_]\S*) /gm);
    return Array.from(found, ([, subject]) => `publish ${subject}`);
  });
}

function watchPrograms(): void {
  wrap(ChildProcess.prototype, "spawn", function (this: ChildProcess, call, [options]) {
    const { file } = options as { file: string };
    instant(`start ${file}`);
    const result = call();
    children.add(this.once("exit", () => children.delete(this)));
    // Another program's own changes cannot be counted, so it gets a moment for them.
    instant(`running ${file}`, Number(query.get("runOnMs")));
    return result;
  });
}

if (isMainThread) {
  await watchFiles();
  watchPublications();
  watchPrograms();
  process.on("exit", () => instant("exit"));
}
