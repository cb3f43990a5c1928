/**
 * Manages the background processes of a development cluster, each with a log file. A process is identified by
 * its pid and start time, so that an unrelated process is never killed.
 *
 * @module
 */
import { spawn } from "node:child_process";
// oxlint-disable-next-line no-restricted-imports -- `start` applies the rule.
import { closeSync, openSync } from "node:fs";
import { readFile, readdir } from "node:fs/promises";
import { join, resolve } from "node:path";
import { codeOf, ErrorWithLog, HsmError, type HsmErrorCode } from "../../base/errors.js";
import { readStateFile } from "../../identity/state-file.js";
import { mkdir, rm, writeFile, requireMayWrite } from "../../base/process/files.js";
import { readProcessStat } from "../../base/process/proc-stat.js";
import { pollUntil } from "../../base/util/waiting.js";
import { IsInt, IsString } from "../../base/validation/validators.js";

const stopMs = 8000;

interface ProcessPlan {
  /** `nats`, `agent`, `archive`, `n1`, … or `pkcs11d`. The log file and the process record are named after it. */
  readonly name: string;
  readonly command: string;
  readonly args: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
}

class ProcessRecord {
  @IsInt() readonly pid!: number;
  /** In clock ticks since the boot. It detects a reused pid. */
  @IsString() readonly startTime!: string;
}

/** The processes of one cluster directory. */
export class Processes {
  readonly #records: string;
  readonly #logs: string;
  readonly #killMs: number;

  /** `killMs` limits the wait for a process to exit after SIGKILL. */
  constructor(dir: string, killMs: number = 60_000) {
    this.#killMs = killMs;
    this.#records = resolve(dir, "run");
    this.#logs = resolve(dir, "log");
  }

  logFile(name: string): string {
    return join(this.#logs, `${name}.log`);
  }

  /** Returns the pid if the process is running. */
  async find(name: string): Promise<number | undefined> {
    const record = await this.#read(name);
    if (record === undefined) return undefined;
    return (await startTimeOf(record.pid)) === record.startTime ? record.pid : undefined;
  }

  /** Starts the process unless it is running. Does not wait until it is ready. */
  async start(plan: ProcessPlan): Promise<number> {
    const running = await this.find(plan.name);
    if (running !== undefined) return running;
    await mkdir(this.#records, { recursive: true, mode: 0o700 });
    await mkdir(this.#logs, { recursive: true, mode: 0o700 });
    requireMayWrite(this.logFile(plan.name));
    const log = openSync(this.logFile(plan.name), "a", 0o600);
    // A long-running process must not inherit the caller's PIN.
    const { THSM_PIN: _pin, ...env } = plan.env ?? process.env;
    const child = spawn(plan.command, plan.args, {
      stdio: ["ignore", log, log],
      detached: true,
      env,
    });
    closeSync(log);
    const failed = new Promise<Error>((settle) => child.once("error", settle));
    child.unref();
    const { pid } = child;
    const startTime = pid === undefined ? undefined : await startTimeOf(pid);
    if (pid === undefined || startTime === undefined) {
      const why = pid === undefined ? (await failed).message : `see ${this.logFile(plan.name)}`;
      throw new HsmError("ERR_INVALID_CONFIG", `cannot start ${plan.name}: ${why}`);
    }
    const record: ProcessRecord = { pid, startTime };
    await writeFile(join(this.#records, `${plan.name}.json`), JSON.stringify(record));
    return pid;
  }

  /** Sends SIGTERM, and SIGKILL after a timeout. Returns false if the process was not running. */
  async stop(name: string): Promise<boolean> {
    const pid = await this.find(name);
    if (pid !== undefined) {
      signal(pid, "SIGTERM");
      if (!(await this.#exitsWithin(name, stopMs))) await this.kill(name);
    }
    await rm(join(this.#records, `${name}.json`), { force: true });
    return pid !== undefined;
  }

  /**
   * Sends SIGKILL to simulate a crash. Returns false if the process was not running.
   * @throws HsmError `ERR_DEADLINE` if the process does not exit
   */
  async kill(name: string): Promise<boolean> {
    const pid = await this.find(name);
    if (pid === undefined) return false;
    signal(pid, "SIGKILL");
    if (await this.#exitsWithin(name, this.#killMs)) return true;
    throw new HsmError(
      "ERR_DEADLINE",
      `${name} (process ${pid}) did not exit within ${this.#killMs / 1000} s of SIGKILL. Detach any debugger from it, check the disk, and try again`,
    );
  }

  /** Returns the names of all processes that were started and not stopped, including those that have exited. */
  async known(): Promise<string[]> {
    const files = await readdir(this.#records).catch(() => []);
    return files.flatMap((file) => /^(.+)\.json$/.exec(file)?.[1] ?? []).toSorted();
  }

  /** The end of a process's log, for an error message. */
  async logEnd(name: string): Promise<string> {
    const text = await readFile(this.logFile(name), "utf8").catch(() => "");
    return text.trimEnd().split("\n").slice(-5).join("\n");
  }

  /**
   * Builds the error for a failed start. Our programs log the cause last; for others, the log's end is quoted.
   */
  async notStarted(name: string, what: string): Promise<HsmError> {
    const end = await this.logEnd(name);
    const file = this.logFile(name);
    const [, reason, code] = /(?:^|\n)thsm-\w+: (.*) \((\w+)\)$/.exec(end) ?? [];
    return isCode(code)
      ? new HsmError(code, `${what} did not start: ${reason}; its log is ${file}`)
      : new ErrorWithLog(
          "ERR_INVALID_CONFIG",
          `${what} did not start; the last lines of ${file} are:\n${end}`,
        );
  }

  #exitsWithin(name: string, limitMs: number): Promise<boolean> {
    return pollUntil(async () => (await this.find(name)) === undefined, { everyMs: 10, limitMs });
  }

  #read(name: string): Promise<ProcessRecord | undefined> {
    return readStateFile(ProcessRecord, join(this.#records, `${name}.json`)).catch(() => undefined);
  }
}

/** The programs come from this build, so any error code that they print is known. */
function isCode(text: string | undefined): text is HsmErrorCode {
  return text?.startsWith("ERR_") === true;
}

/** Ignores a process that has already exited. */
function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch (error) {
    if (codeOf(error) !== "ESRCH") throw error;
  }
}

/** Returns undefined if the process has exited. */
async function startTimeOf(pid: number): Promise<string | undefined> {
  const stat = await readProcessStat(pid);
  // SIGKILL ends the main thread at once. Another thread may still wait for the disk,
  // and the process keeps its locks and ports until that thread ends.
  return stat?.isZombie === true && stat.threads <= 1 ? undefined : stat?.startTicks;
}
