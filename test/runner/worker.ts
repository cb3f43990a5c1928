/** @module The runner's side of a worker process. */
import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { sourceOf } from "./files.js";
import { noTests, type Totals } from "./totals.js";
import { lastWarnings } from "./warnings.js";
import type { Job, Progress } from "./worker-process.js";

export interface FileResult extends Totals {
  readonly file: string;
  readonly cpuSeconds: number;
  readonly seconds: number;
  /** False if the runner has stopped the file before its end. */
  readonly isComplete: boolean;
  readonly startedPrograms?: boolean;
  /** After a failure: the last warnings of the processes, and where their logs are. */
  readonly evidence?: string | undefined;
}

const exitMs = 30_000;
const noticeMs = 300_000;
/** Mocha's timeouts cannot end a test that blocks its process. The long loops have no such limit. */
const hangMs = 3_600_000;

export class Worker {
  readonly #child: ChildProcess;
  readonly #exited: Promise<unknown>;
  /** Unlike a pipe, a file has all output by the time of the worker's report. */
  readonly #output: number;
  #cpuSeconds = 0;
  #isStopped = false;
  #idleAfter: string | undefined;
  readonly #hangMs: number;

  /** A live worker prints at once. */
  constructor(env: NodeJS.ProcessEnv, isLive: boolean) {
    this.#hangMs = env["SLOW"] === "1" ? Infinity : hangMs;
    const dir = mkdtempSync(join(tmpdir(), "thsm-worker-"));
    const log = openSync(join(dir, "output"), "a");
    this.#output = openSync(join(dir, "output"), "r");
    rmSync(dir, { recursive: true });
    const output = isLive ? "inherit" : log;
    this.#child = fork(new URL("worker-process.js", import.meta.url), {
      env,
      execArgv: ["--enable-source-maps"],
      stdio: ["ignore", output, output, "ipc"],
      // A process group of its own lets `stop` end what a test has left behind.
      detached: true,
    });
    closeSync(log);
    this.#exited = once(this.#child, "close");
  }

  async run(job: Omit<Job, "logs">): Promise<FileResult> {
    const logs = mkdtempSync(join(tmpdir(), "thsm-logs-"));
    const [began, cpuBefore] = [performance.now(), this.#cpuSeconds];
    let last: Progress = {
      ...noTests(),
      cpuSeconds: cpuBefore,
      startedPrograms: false,
      isDone: false,
    };
    let [progressAt, isHung] = [began, false];
    this.#idleAfter = undefined;
    const watch = setInterval(() => {
      process.stdout.write(readFileSync(this.#output));
      console.log(`still running: ${sourceOf(job.file)}`);
      isHung = performance.now() - progressAt > this.#hangMs;
      if (isHung) this.#signal("SIGKILL");
    }, noticeMs);
    const done = new Promise<void>((resolve) => {
      this.#child.removeAllListeners("message").on("message", (progress: Progress) => {
        progressAt = performance.now();
        if ((last = progress).isDone) resolve();
      });
    });
    // A worker that cannot receive the job has exited.
    this.#child.send({ ...job, logs }, () => undefined);
    await Promise.race([done, this.#exited]);
    clearInterval(watch);
    process.stdout.write(readFileSync(this.#output));
    const { isDone, cpuSeconds, warnings, ...totals } = last;
    this.#cpuSeconds = cpuSeconds;
    const isComplete = isDone || !this.#isStopped;
    if (isComplete && !isDone)
      totals.failures.push(isHung ? "no test ended in time" : this.#describeEnd());
    if (isDone) this.#idleAfter = job.file;
    const seconds = (performance.now() - began) / 1000;
    const result = {
      ...totals,
      file: job.file,
      cpuSeconds: cpuSeconds - cpuBefore,
      seconds,
      isComplete,
    };
    if (totals.failures.length > 0 && readdirSync(logs).length > 0)
      return { ...result, evidence: `${warnings ?? lastWarnings(logs)}\nThe logs are in ${logs}` };
    rmSync(logs, { recursive: true });
    return result;
  }

  /** Returns a failure of the last file if the process has failed since that file's end. */
  async stop(): Promise<FileResult | undefined> {
    if (this.#isStopped) return void (await this.#exited);
    this.#isStopped = true;
    // Tests that fail because of the signal do not count.
    this.#child.removeAllListeners("message");
    this.#signal("SIGTERM");
    const deadline = setTimeout(() => this.#signal("SIGKILL"), exitMs);
    await this.#exited;
    clearTimeout(deadline);
    // A frozen process ignores SIGTERM.
    this.#signal("SIGKILL");
    const file = this.#idleAfter;
    if (file === undefined || this.#child.exitCode === 0) return undefined;
    const failures = [`after the last test, ${this.#describeEnd()}`];
    process.stdout.write(readFileSync(this.#output));
    return { ...noTests(), failures, file, cpuSeconds: 0, seconds: 0, isComplete: true };
  }

  #describeEnd(): string {
    return `the process ended with ${this.#child.signalCode ?? `code ${this.#child.exitCode}`}`;
  }

  #signal(name: NodeJS.Signals): void {
    try {
      process.kill(-this.#child.pid!, name);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
  }
}
