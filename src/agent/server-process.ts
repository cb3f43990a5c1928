/** @module Finds the nats-server program, tests a configuration with it, and signals the running server. */
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { packagedServer } from "../deployment/agent-config.js";
import { HsmError, reasonOf } from "../base/errors.js";
import { explainExit, runProgram } from "../base/process/run-program.js";

export function natsServerProgram(): string {
  return (
    process.env["THSM_NATS_SERVER"] || (existsSync(packagedServer) ? packagedServer : "nats-server")
  );
}

/** @throws HsmError `ERR_INVALID_CONFIG` */
export async function testConfiguration(file: string): Promise<void> {
  const reason = explainExit(await runProgram(natsServerProgram(), ["-t", "-c", file]));
  if (reason === undefined) return;
  const text = `the new server.conf fails nats-server -t, so the old one stays: ${reason}`;
  throw new HsmError("ERR_INVALID_CONFIG", text);
}

/** Signal 0 only checks that it runs. @throws HsmError `ERR_BROKER_UNREACHABLE` if the file names no running server */
export async function signalServer(
  pidFile: string,
  signal: "SIGHUP" | "SIGTERM" | 0,
): Promise<void> {
  try {
    const pid = Number(await readFile(pidFile, "utf8"));
    // The file outlives the server, and SIGHUP would end most programs that got its id.
    const args = (await readFile(`/proc/${pid}/cmdline`, "utf8")).split("\0");
    if (!args[0]?.includes("nats-server") && args[0] !== natsServerProgram())
      throw new Error(`process ${pid} is another program`);
    process.kill(pid, signal);
  } catch (cause) {
    const text = `cannot reload the server that ${pidFile} names (${reasonOf(cause)}): run systemctl restart thsm-nats`;
    throw new HsmError("ERR_BROKER_UNREACHABLE", text, { cause });
  }
}
