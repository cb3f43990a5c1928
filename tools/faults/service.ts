/** @module Supervises a process as systemd does: it is restarted if it exits. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, fstatSync, openSync, readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { eventually } from "../../test/support/eventually.js";

const endMs = 60_000;

export interface ServicePlan {
  readonly name: string;
  readonly command: readonly [string, ...string[]];
  readonly env?: NodeJS.ProcessEnv;
  readonly log: string;
  readonly restartMs: number;
}

export class Service {
  readonly name: string;
  /** How often it ended though nobody wanted it to. */
  exits = 0;
  /** Beside the plan's. Those of the next start. */
  env: NodeJS.ProcessEnv = {};
  readonly #plan: ServicePlan;
  #child: ChildProcess | undefined;
  #isWanted = false;
  #logged = 0;
  #peakMiB = 0;

  constructor(plan: ServicePlan) {
    this.#plan = plan;
    this.name = plan.name;
  }

  start(): void {
    const { command, env, log, restartMs } = this.#plan;
    const [program, ...parameters] = command;
    const output = openSync(log, "a", 0o600);
    this.#logged = fstatSync(output).size;
    const child = spawn(program, parameters, {
      env: { ...process.env, ...env, ...this.env },
      stdio: ["ignore", output, output],
      // Ctrl-C is for the run alone.
      detached: true,
    });
    closeSync(output);
    this.#isWanted = true;
    this.#child = child;
    child.once("exit", () => {
      if (this.#child === child) this.#child = undefined;
      if (!this.#isWanted) return;
      this.exits++;
      setTimeout(() => {
        if (this.#isWanted && this.#child === undefined) this.start();
      }, restartMs).unref();
    });
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  get isUp(): boolean {
    return this.#child !== undefined;
  }

  /** Returns the peak resident memory of all its runs, in MiB. The kernel forgets it when a process ends. */
  notePeak(): number {
    const pid = this.#child?.pid;
    const status = pid === undefined ? "" : readFileSync(`/proc/${pid}/status`, "utf8");
    const [, kibibytes = 0] = /^VmHWM:\s*(\d+)/m.exec(status) ?? [];
    this.#peakMiB = Math.max(this.#peakMiB, Math.ceil(Number(kibibytes) / 1024));
    return this.#peakMiB;
  }

  /** SIGKILL, as a crash that nobody repairs until `start`. */
  async kill(): Promise<void> {
    this.#isWanted = false;
    await this.#end("SIGKILL");
  }

  /** SIGKILL, and the service manager is awake. */
  async crash(): Promise<void> {
    const wanted = this.exits;
    await this.#end("SIGKILL");
    this.exits = wanted;
  }

  /** SIGTERM, as the system's administrator does it. Returns the seconds that it took. */
  async stop(): Promise<number> {
    const begin = Date.now();
    this.#isWanted = false;
    const timer = setTimeout(() => this.#child?.kill("SIGKILL"), endMs);
    await this.#end("SIGTERM");
    clearTimeout(timer);
    return (Date.now() - begin) / 1000;
  }

  /** Returns the seconds that it took to stop. */
  async restart(): Promise<number> {
    const seconds = await this.stop();
    this.start();
    return seconds;
  }

  freeze(): void {
    this.#child?.kill("SIGSTOP");
  }

  thaw(): void {
    this.#child?.kill("SIGCONT");
  }

  /** Waits until it has said something since it was started, and since it was waited for last. */
  async logged(text: string, timeoutMs = 60_000): Promise<void> {
    await eventually(
      `${this.name} to say ${text}`,
      async () => {
        const log = await this.log();
        const at = log.indexOf(text, this.#logged);
        if (at < 0) return undefined;
        this.#logged = at + text.length;
        return true;
      },
      timeoutMs,
    );
  }

  log(): Promise<string> {
    return readFile(this.#plan.log, "utf8").catch(() => "");
  }

  async #end(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    const child = this.#child;
    if (child === undefined) return;
    this.notePeak();
    const ended = once(child, "exit");
    child.kill(signal);
    await ended;
  }
}
