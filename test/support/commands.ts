/**
 * @module Runs `thsm` commands in a process that the test file keeps, because loading and warming up the program costs more
 * than most commands. It is not the test's own process: commands change their user and call `process.exit`, and tests run
 * several at once. Use `run` where the process is the point, as with signals, terminals, standard input and memory.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import type { Readable } from "node:stream";
import { fileURLToPath } from "node:url";
import type { CommandRequest } from "./command-host.js";
import { outcomeOf, run, type Outcome, type RunOptions } from "./run.js";

export const thsmProgram: string = fileURLToPath(
  new URL("../../programs/thsm.js", import.meta.url),
);
const hostProgram = fileURLToPath(new URL("command-host.js", import.meta.url));
/** Each command reads these again. Any other variable may take effect only when a process starts. */
const readByEachCommand = /^THSM_(?!ARITHMETIC)/;

/** With the environment of their start. Undefined outside a test file, as in a benchmark. */
let idle: Map<ChildProcess, string> | undefined;

export function keepCommandHosts(): void {
  if (process.env["THSM_TEST_COMMANDS"] !== "separate") idle = new Map();
}

export async function endCommandHosts(): Promise<void> {
  const hosts = [...(idle?.keys() ?? [])];
  idle = undefined;
  await Promise.all(hosts.filter((one) => one.kill("SIGKILL")).map((one) => once(one, "exit")));
}

/** Runs `thsm`, whatever its end is. */
export async function runThsm(
  words: readonly string[],
  options: RunOptions = {},
): Promise<Outcome> {
  // With --debug, source maps must be enabled before the program is loaded.
  if (idle === undefined || options.input !== undefined || words.includes("--debug"))
    return await run(process.execPath, [thsmProgram, ...words], options);
  const { env = process.env, cwd = process.cwd(), timeoutMs = 300_000, onScreen } = options;
  const fixed = Object.entries(env).filter(([name]) => !readByEachCommand.test(name));
  const kind = JSON.stringify([fixed, process.umask()]);
  const host = [...idle].find(([, one]) => one === kind)?.[0] ?? start(Object.fromEntries(fixed));
  idle.delete(host);

  const marker = randomUUID();
  const deadline = setTimeout(() => host.kill("SIGKILL"), timeoutMs);
  host.send({ program: thsmProgram, words, env, cwd, marker } satisfies CommandRequest);
  const [out, screen] = await Promise.all([
    readUntil(marker, host.stdout!),
    readUntil(marker, host.stderr!, onScreen),
  ]);
  if (out.code === undefined) {
    if (host.exitCode === null && host.signalCode === null) await once(host, "exit");
  } else release(host, kind);
  clearTimeout(deadline);
  return outcomeOf(out.code ?? host.exitCode, out.bytes, screen.bytes);
}

/** The same, but only success counts. */
export async function succeedThsm(
  words: readonly string[],
  options?: RunOptions,
): Promise<Outcome> {
  const outcome = await runThsm(words, options);
  if (outcome.code === 0) return outcome;
  throw new Error(`thsm ${words.join(" ")} ended with ${outcome.code}: ${outcome.text}`);
}

function start(env: NodeJS.ProcessEnv): ChildProcess {
  const host = spawn(process.execPath, [hostProgram], {
    env,
    stdio: ["pipe", "pipe", "pipe", "ipc"],
  });
  host.stdin!.end();
  return host.once("exit", () => idle?.delete(host));
}

function release(host: ChildProcess, kind: string): void {
  if (idle === undefined) host.kill("SIGKILL");
  else idle.set(host, kind);
}

/** There is no code if the process has ended instead. */
async function readUntil(
  marker: string,
  stream: Readable,
  onText?: (text: string) => void,
): Promise<{ bytes: Buffer; code?: number }> {
  const end = new RegExp(`${marker}(\\d+)\n$`);
  const chunks: Buffer[] = [];
  let tail = "";
  for await (const chunk of stream.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    chunks.push(chunk);
    const text = chunk.toString("utf8").replace(end, "");
    if (text !== "") onText?.(text);
    tail = (tail + chunk.toString("latin1")).slice(-2 * marker.length);
    const found = end.exec(tail);
    if (found === null) continue;
    return { bytes: Buffer.concat(chunks).subarray(0, -found[0].length), code: Number(found[1]) };
  }
  return { bytes: Buffer.concat(chunks) };
}
