/** @module Builds the C programs of this folder and the addon, runs them, and reads their machine code. */
import { execFileSync, spawnSync, type SpawnSyncReturns } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { warnings } from "../../support/compile.js";
import { inputOf, type Task } from "./vectors.js";

const root = fileURLToPath(new URL("../../../../", import.meta.url));
export const helpers: string = join(root, "test/scheme/montgomery");
export const addonSources: string = join(root, "src/base/addon");
export const builtAddon: string = join(root, "dist/src/base/native/kernel.node");

/** By the kernel's word: were the addon asked, it could excuse itself from its tests. */
export const hasIfma: boolean = ["avx512f", "avx512ifma", "bmi2"].every((flag) =>
  readFileSync("/proc/cpuinfo", "utf8").split(/\s/).includes(flag),
);

export function isInstalled(program: string): boolean {
  const directories = (process.env["PATH"] ?? "").split(delimiter);
  return directories.some((directory) => existsSync(join(directory, program)));
}

export function output(program: string, ...parameters: string[]): string {
  return execFileSync(program, parameters, { encoding: "utf8", maxBuffer: 1 << 26 });
}

export function compile(file: string, ...parameters: string[]): string {
  const flags = ["-std=c23", "-D_GNU_SOURCE", ...warnings, "-I", addonSources];
  output("cc", ...flags, ...parameters, "-o", file);
  return file;
}

/** By its own Makefile. Warnings are errors. */
export function buildAddon(directory: string, compiler: string): string {
  const file = join(directory, "kernel.node");
  output(
    "make",
    "-s",
    "-C",
    addonSources,
    `BUILD=${directory}`,
    `CC=${compiler}`,
    ...(compiler.endsWith("-gcc") ? ["STD=c2x"] : []),
    "WERROR=-Werror",
    file,
  );
  return file;
}

export function feed(
  tasks: readonly Task[],
  program: string,
  ...parameters: string[]
): SpawnSyncReturns<string> {
  // To `trace.c` each byte of a `rep stosb` would be a step.
  const env = { ...process.env, GLIBC_TUNABLES: "glibc.cpu.x86_rep_stosb_threshold=1000000" };
  const outcome = spawnSync(program, parameters, { input: inputOf(tasks), encoding: "utf8", env });
  if (outcome.status === null) {
    throw new Error(`${program} ended by ${outcome.signal}`, { cause: outcome.error });
  }
  return outcome;
}

export interface Instruction {
  /** The function, without what a compiler appends to its copies. */
  readonly within: string;
  /** Hexadecimal. */
  readonly offset: string;
  readonly text: string;
}

export function instructionsOf(file: string): Instruction[] {
  let within = "";
  return output("objdump", "-d", "--no-show-raw-insn", file)
    .split("\n")
    .flatMap((line) => {
      within = /^\w+ <([^.>]*).*>:$/.exec(line)?.[1] ?? within;
      const [, offset, text] = /^ +(\w+):\t([^#<]*)/.exec(line) ?? [];
      return offset === undefined || text === undefined ? [] : [{ within, offset, text }];
    });
}

/** In the order of `ucontext_t`. */
const registers = "r8 r9 r10 r11 r12 r13 r14 r15 rdi rsi rbp rbx rdx rax rcx rsp".split(" ");

/** The numbers of the registers that say where it reads or writes. */
function addressRegisters({ text }: Instruction): number[] {
  if (/\b(lea|nop)/.test(text)) return [];
  const operands = (text.match(/\(.*?\)/g) ?? []).join();
  const names = Array.from(operands.matchAll(/%(\w+)/g), ([, name = ""]) => name);
  return names
    .filter((name) => name !== "rip")
    .map((name) => {
      if (!registers.includes(name)) throw new Error(`cannot follow the addresses of ${text}`);
      return registers.indexOf(name);
    });
}

export interface Trace {
  readonly steps: number;
  /** These are hashes. */
  readonly path: string;
  readonly addresses: string;
  readonly stack: string;
  readonly vectors: string;
}

/** `trace.c` for this file's `montgomery_power`. */
export function tracer(directory: string, file: string): (tasks: readonly Task[]) => Trace[] {
  const symbols = output("nm", file);
  const offset = /^(\w+) t montgomery_power$/im.exec(symbols)?.[1];
  if (offset === undefined) throw new Error(`${file} has no montgomery_power`);
  // The addon loads only where Node's functions are. None is called.
  const stubs = (symbols.match(/\bnapi_\w+$/gm) ?? [])
    .filter((name) => symbols.includes(`U ${name}\n`))
    .map((name) => `-Wl,--defsym=${name}=main`);
  const source = join(helpers, "trace.c");
  const program = compile(join(directory, "trace"), "-O1", source, "-rdynamic", ...stubs, "-ldl");
  const operands = join(directory, "operands");
  const lines = instructionsOf(file).flatMap((instruction) =>
    addressRegisters(instruction).map((which) => `${instruction.offset} ${which}\n`),
  );
  writeFileSync(operands, lines.join(""));
  return (tasks) => {
    const { status, stdout, stderr } = feed(tasks, program, file, offset, operands);
    if (status !== 0) throw new Error(`trace ended with ${status}: ${stderr}`);
    return stdout
      .trim()
      .split("\n")
      .map((line) => {
        const [steps, path = "", addresses = "", stack = "", vectors = ""] = line.split(" ");
        return { steps: Number(steps), path, addresses, stack, vectors };
      });
  };
}
