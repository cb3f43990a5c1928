/** @module Builds the C module and its test program, and runs programs and daemons around them. */
import { execFile, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { eventually } from "../support/eventually.js";
import { fixture } from "../support/steps.js";
import type { FakeDaemonOptions } from "./fake-daemon.js";
import { testProgram } from "../support/test-programs.js";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const build = join(root, "dist/test-module");
const tests = join(root, "test/pkcs11-bridge");
export const moduleSources: string = join(root, "src/pkcs11-bridge/module");
const run = promisify(execFile);

export const pin = "1234";
export const modulePath: string = join(build, "libthsm-pkcs11.so");
export const asanModulePath: string = join(build, "asan/libthsm-pkcs11.so");

/** Builds the module, module-test.c and guest.c, plain and with sanitizers. */
export const buildModule: () => Promise<void> = fixture(async () => {
  await make(moduleSources, ["all", "asan"]);
  await buildPrograms("module-test", "guest");
});

export async function buildPrograms(...names: string[]): Promise<void> {
  const targets = names.flatMap((name) => [name, join("asan", name)]);
  await make(tests, targets.map(asTarget));
}

/** Returns the path of the program. */
export async function buildRefusalPaths(): Promise<string> {
  const program = join(build, "refusal-paths");
  await buildModule();
  await make(tests, [asTarget("refusal-paths")]);
  return program;
}

/** Gives the bench's programs the clock of paused-clock.c. */
export async function pauseClock(bench: Bench): Promise<void> {
  const name = "paused-clock.so";
  await make(tests, [asTarget(name)]);
  // LD_PRELOAD cannot name a path with a space.
  Object.assign(bench.environment, {
    LD_LIBRARY_PATH: build,
    LD_PRELOAD: name,
    ASAN_OPTIONS: `${bench.environment["ASAN_OPTIONS"] ?? ""}:verify_asan_link_order=0`,
  });
}

/** make splits names at spaces, so it must not see the path of the checkout. */
function asTarget(file: string): string {
  return relative(tests, join(build, file));
}

/** The runner's workers share one build. The lock keeps one from running a program that another still writes. */
async function make(folder: string, targets: readonly string[]): Promise<void> {
  const command = [
    "make",
    "-s",
    "-j2",
    "-C",
    folder,
    `BUILD=${relative(folder, build)}`,
    ...targets,
  ];
  await run("flock", [`${build}.lock`, ...command]);
}

export interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A directory with a module configuration, and the programs that use it. */
export class Bench {
  readonly directory: string = mkdtempSync(join(tmpdir(), "thsm-p11-"));
  /** Where the daemon listens; the module's configuration has what it is at first. */
  socket: string = join(this.directory, "daemon.sock");
  readonly stateFile: string = join(this.directory, "state.json");
  readonly traceFile: string = join(this.directory, "trace");
  readonly environment: NodeJS.ProcessEnv;
  /** When a program that hangs is ended. */
  programTimeoutMs = 50_000;
  /** What starts the daemon's program, and in which surroundings. */
  launcher: readonly string[] = ["env"];
  #daemon: ChildProcess | undefined;

  constructor(timeoutSeconds = 30) {
    const conf = join(this.directory, "pkcs11.conf");
    writeFileSync(
      conf,
      `# ${"a comment may be long ".repeat(40)}\nsocket = ${this.socket}\ntoken = dns\n\ntoken = other\ntimeout = ${timeoutSeconds}\n`,
    );
    this.environment = { ...process.env, THSM_PKCS11_CONF: conf, THSM_PKCS11_DEBUG: "1" };
  }

  path(name: string): string {
    return join(this.directory, name);
  }

  /** Starts the daemon as a process of its own and waits until it listens. */
  async startDaemon(options: Partial<FakeDaemonOptions> = {}): Promise<void> {
    const all = { socket: this.socket, stateFile: this.stateFile, tokens: ["dns", "other"] };
    const script = testProgram("fake-daemon");
    const [program = "env", ...before] = this.launcher;
    const what = [process.execPath, script, JSON.stringify({ ...all, ...options })];
    this.#daemon = spawn(program, [...before, ...what], {
      stdio: ["ignore", "inherit", "inherit"],
    });
    await eventually("the daemon", () => isListening(this.socket));
  }

  /** SIGTERM drains, SIGKILL does not, SIGSTOP leaves a daemon that is there and says nothing. */
  async stopDaemon(signal: "SIGTERM" | "SIGKILL" = "SIGKILL"): Promise<void> {
    const daemon = this.#daemon;
    if (daemon === undefined) return;
    this.#daemon = undefined;
    const exited = once(daemon, "exit");
    daemon.kill(signal);
    await exited;
  }

  /** Open descriptors and resident kilobytes of the daemon. */
  daemonUse(): { descriptors: number; kilobytes: number } {
    const proc = `/proc/${this.#daemon?.pid ?? 0}`;
    const status = readFileSync(`${proc}/status`, "utf8");
    const kilobytes = Number(/^VmRSS:\s+(\d+)/m.exec(status)?.[1]);
    return { descriptors: readdirSync(`${proc}/fd`).length, kilobytes };
  }

  /** Waits until the daemons have begun so many key generations or signatures. Needs the option `traceFile`. */
  async begun(what: "key" | "sign", count = 1): Promise<void> {
    const lines = (): string[] =>
      existsSync(this.traceFile) ? readFileSync(this.traceFile, "utf8").split("\n") : [];
    await eventually(
      `${count} of "${what}"`,
      () => lines().filter((line) => line === what).length >= count,
    );
  }

  pauseDaemon(): void {
    this.#daemon?.kill("SIGSTOP");
  }

  resumeDaemon(): void {
    this.#daemon?.kill("SIGCONT");
  }

  /** Runs a program to its end, whatever that is. */
  async run(program: string, parameters: readonly string[], input?: Buffer): Promise<Outcome> {
    const child = this.spawn(program, parameters);
    // Not every program reads its input to the end.
    child.stdin?.on("error", () => {});
    child.stdin?.end(input ?? Buffer.alloc(0));
    return finished(child);
  }

  spawn(program: string, parameters: readonly string[]): ChildProcess {
    return spawn(program, parameters, { env: this.environment, timeout: this.programTimeoutMs });
  }

  /** A scenario of module-test.c, with the sanitizers or without. */
  scenario(kind: "plain" | "asan", ...parameters: string[]): Promise<Outcome> {
    const [program, module] = scenarioFiles(kind);
    return this.run(program, [module, ...parameters]);
  }

  spawnScenario(...parameters: string[]): ChildProcess {
    const [program, module] = scenarioFiles("asan");
    return this.spawn(program, [module, ...parameters]);
  }

  /** pkcs11-tool, logged in to the token dns. */
  pkcs11Tool(...parameters: string[]): Promise<Outcome> {
    const login = ["--token-label", "dns", "--login", "--pin", pin];
    return this.run("pkcs11-tool", ["--module", modulePath, ...login, ...parameters]);
  }

  p11tool(...parameters: string[]): Promise<Outcome> {
    const login = ["--provider", modulePath, "--login", "--set-pin", pin];
    return this.run("p11tool", ["--batch", ...login, ...parameters]);
  }

  async close(): Promise<void> {
    await this.stopDaemon();
    rmSync(this.directory, { recursive: true });
  }
}

function programFiles(name: string, kind: "plain" | "asan"): [program: string, module: string] {
  return kind === "asan"
    ? [join(build, "asan", name), asanModulePath]
    : [join(build, name), modulePath];
}

function scenarioFiles(kind: "plain" | "asan"): [program: string, module: string] {
  return programFiles("module-test", kind);
}

/** The careless program, guest.c, and the module that it loads. */
export function guestPaths(kind: "plain" | "asan"): [program: string, module: string] {
  return programFiles("guest", kind);
}

/** The conformance suite's program and the module it is for. */
export function conformancePaths(kind: "plain" | "asan"): [program: string, module: string] {
  return programFiles("conformance", kind);
}

/** Everything a child wrote, and its exit code; −1 after a signal. */
export async function finished(child: ChildProcess): Promise<Outcome> {
  const [stdout, stderr]: [string[], string[]] = [[], []];
  child.stdout?.setEncoding("utf8").on("data", (text: string) => stdout.push(text));
  child.stderr?.setEncoding("utf8").on("data", (text: string) => stderr.push(text));
  const [code] = (await once(child, "close")) as [number | null];
  return { code: code ?? -1, stdout: stdout.join(""), stderr: stderr.join("") };
}

function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path, () => {
      socket.destroy();
      resolve(true);
    }).on("error", () => resolve(false));
  });
}
