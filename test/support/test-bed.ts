/**
 * @module What the cluster fixtures are built on: a temporary directory, the programs that a test starts, and `thsm`.
 * A fixture adds its way of installing the members.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runThsm, succeedThsm } from "./commands.js";
import { keepLogsBelow } from "./evidence.js";
import { run, type Outcome } from "./run.js";
import { settled, settledForAudit } from "./settled.js";

const living = new Set<TestBed>();
// A test run that is interrupted leaves nothing behind either.
process.on("exit", () => {
  for (const bed of living) bed.abandon();
});

export class TestBed {
  /** Everything of this cluster lies below it; other files of the test too. */
  readonly root: string = mkdtempSync(join(tmpdir(), "thsm-test-"));
  /** Of commands. */
  readonly env: NodeJS.ProcessEnv = { ...process.env };
  /** The latest program that `spawn` has started under each name. */
  readonly children: Map<string, ChildProcess> = new Map();
  /** The standard error of all programs of that name. */
  readonly logs: Map<string, string> = new Map();
  readonly #adopted = new Set<ChildProcess>();
  readonly #keepLogs = keepLogsBelow(this.root);

  constructor() {
    living.add(this);
  }

  path(...names: string[]): string {
    return join(this.root, ...names);
  }

  /** A program that a test started: it does not outlive the cluster. */
  adopt<T extends ChildProcess>(child: T): T {
    this.#adopted.add(child);
    child.once("exit", () => this.#adopted.delete(child));
    return child;
  }

  spawn(name: string, program: string, args: string[], more: NodeJS.ProcessEnv = {}): ChildProcess {
    const env = { ...process.env, ...more };
    const child = spawn(program, args, { env, stdio: ["ignore", "ignore", "pipe"] });
    child.stderr.on("data", (data: Buffer) =>
      this.logs.set(name, (this.logs.get(name) ?? "") + data.toString()),
    );
    this.children.set(name, child);
    return this.adopt(child);
  }

  /** Ends a program that `spawn` has started. */
  stop(name: string, signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    return end(this.children.get(name)!, signal);
  }

  settled(timeoutMs?: number): Promise<void> {
    return settled(this.root, this.auditorConfig, timeoutMs);
  }

  /** `thsm` with the cluster's environment. An audit first waits until the cluster is at rest. */
  async thsm(...parameters: string[]): Promise<Outcome> {
    await settledForAudit(this.root, parameters, this.env);
    return await this.thsmAtOnce(...parameters);
  }

  /** For the audit of a cluster that is stopped or damaged, and so cannot come to rest. */
  thsmAtOnce(...parameters: string[]): Promise<Outcome> {
    return runThsm(parameters, { env: this.env });
  }

  /** The same, for who reads its screen meanwhile. */
  thsmOnScreen(onScreen: (text: string) => void, ...parameters: string[]): Promise<Outcome> {
    return runThsm(parameters, { env: this.env, onScreen });
  }

  /** `thsm`, and what it says with --json. */
  async thsmJson<T>(...parameters: string[]): Promise<T> {
    await settledForAudit(this.root, parameters, this.env);
    const { stdout } = await succeedThsm(["--json", ...parameters], { env: this.env });
    return JSON.parse(stdout.toString("utf8")) as T;
  }

  /** Any program with the cluster's environment. */
  run(program: string, ...parameters: string[]): Promise<Outcome> {
    return run(program, parameters, { env: this.env });
  }

  /** Ends all, removes all, and fails when something cannot be ended. */
  async close(): Promise<void> {
    try {
      await this.endAll();
    } finally {
      this.abandon();
    }
  }

  /** The last resort: no waiting. */
  abandon(): void {
    living.delete(this);
    for (const child of this.#adopted) child.kill("SIGKILL");
    this.#keepLogs();
    rmSync(this.root, { recursive: true, force: true, maxRetries: 5 });
  }

  protected get auditorConfig(): string {
    return this.env["THSM_AUDITOR_CONFIG"]!;
  }

  protected async endAll(): Promise<void> {
    // A supervisor must end its NATS server.
    for (const child of this.#adopted)
      await end(child, child.spawnargs.includes("--supervise") ? "SIGTERM" : "SIGKILL");
  }
}

async function end(child: ChildProcess, signal: NodeJS.Signals): Promise<void> {
  if (child.kill(signal)) await once(child, "exit");
}
