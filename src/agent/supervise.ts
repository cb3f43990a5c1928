/** @module Runs nats-server and the agent as two children, so that the agent's death does not end their container. */
import { spawn, type ChildProcess } from "node:child_process";
import type { Readable, Writable } from "node:stream";
import { readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { agentFiles, readAgentConfig } from "../deployment/agent-config.js";
import { isolates } from "../deployment/nats-config.js";
import { restrictsLogins } from "../deployment/server-conf.js";
import { HsmError } from "../base/errors.js";
import type { Logger } from "../base/log.js";
import { limitServerCores } from "../base/process/cores.js";
import { mkdir } from "../base/process/files.js";
import { harmlessEnvironment, isImpersonating } from "../base/process/users.js";
import { pause } from "../base/util/waiting.js";
import { natsServerProgram } from "./server-process.js";

const restartMs = 2000;
const stopMs = 60_000;
const maxUnreadBytes = 1 << 20;

/** @throws HsmError `ERR_BROKER` if the server exits by itself; `ERR_INVALID_CONFIG` */
export async function supervise(configFile: string, log: Logger, stop: AbortSignal): Promise<void> {
  await mkdir((await readAgentConfig(configFile)).storeDir, { recursive: true, mode: 0o700 });
  // The agent inherits this too, for `nats-server -t`.
  limitServerCores(process.env);
  // Confined children are in another session, so a closed terminal does not end them.
  if (isImpersonating()) process.once("SIGHUP", () => process.kill(process.pid, "SIGTERM"));
  const [serverEnded, agentEnded] = [new AbortController(), new AbortController()];
  const signal = AbortSignal.any([stop, serverEnded.signal]);
  const conf = join(dirname(configFile), agentFiles.serverConf);
  // The agent stops first, because it needs the server to finish a trim.
  const server = runServer(conf, log, agentEnded.signal).finally(() => serverEnded.abort());
  const args = [...process.execArgv, process.argv[1] ?? "", "--config", configFile];
  while (!signal.aborted) {
    const reason = await run(process.execPath, args, signal);
    if (!signal.aborted)
      log.error({ event: "agent-exited", reason }, "the agent has exited; restarting it");
    await pause(restartMs, signal);
  }
  agentEnded.abort();
  const reason = await server;
  if (!stop.aborted)
    throw new HsmError("ERR_BROKER", `nats-server has stopped (${reason}): see its log above`);
}

/** Waits until the agent has rewritten a damaged file. */
async function runServer(conf: string, log: Logger, signal: AbortSignal): Promise<string> {
  const read = (): Promise<string> => readFile(conf, "utf8").catch(() => "");
  while (!restrictsLogins(await read())) {
    log.error(
      { event: "server-conf-incomplete", path: conf },
      "waiting for a complete server.conf",
    );
    await pause(restartMs, signal);
    if (signal.aborted) return "it never started";
  }
  const wasIsolated = isolates(await read());
  if (signal.aborted) return "it never started";
  const reason = await run(natsServerProgram(), ["-c", conf], signal);
  // The agent stops an isolated server instead of reloading it.
  if (!wasIsolated && !isolates(await read())) return reason;
  await pause(restartMs, signal);
  return await runServer(conf, log, signal);
}

/** Resolves with the reason why the child has ended. */
function run(program: string, args: readonly string[], signal: AbortSignal): Promise<string> {
  const child = isImpersonating()
    ? spawnConfined(program, args)
    : spawn(program, args, { stdio: "inherit" });
  const end = (): void => {
    child.kill("SIGTERM");
    setTimeout(() => child.kill("SIGKILL"), stopMs).unref();
  };
  signal.addEventListener("abort", end);
  return new Promise<string>((resolve) => {
    child.on("error", ({ message }) => resolve(message));
    child.once("exit", (code, name) => resolve(name ?? `exit status ${code}`));
  }).finally(() => signal.removeEventListener("abort", end));
}

/** Root has started the supervisor. The service's user gets neither root's environment nor its terminal. */
function spawnConfined(program: string, args: readonly string[]): ChildProcess {
  const own = Object.entries(process.env).filter(([name]) =>
    /^(THSM_NATS_SERVER|GO[A-Z]+)$/.test(name),
  );
  const env = { ...harmlessEnvironment(), ...Object.fromEntries(own) };
  const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"], detached: true, env });
  forward(child.stdout, process.stdout);
  forward(child.stderr, process.stderr);
  return child;
}

/** A closed or stalled log reader must neither end the supervisor, nor block a child that logs. */
export function forward(from: Readable, to: Writable): void {
  if (!to.listeners("error").includes(ignore)) to.on("error", ignore);
  from.on("data", (chunk: Buffer) => {
    if (to.writableLength < maxUnreadBytes) to.write(chunk);
  });
}

function ignore(): void {}
