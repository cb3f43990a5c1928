/** @module Runs another program to its end, with a deadline, and without any rights that this process has given up. */
import { spawn } from "node:child_process";
import { basename } from "node:path";
import { HsmError, isExhaustion } from "../errors.js";
import { harmlessEnvironment, isImpersonating } from "./users.js";

export interface ProgramResult {
  readonly code: number | null;
  readonly out: string;
  readonly error: string;
  /** Why the program gave no verdict: it was too slow, was killed, or this machine lacked the resources to start it. */
  readonly unfinished?: string | undefined;
}

interface ProgramOptions {
  /** Added to the environment. */
  readonly env?: NodeJS.ProcessEnv | undefined;
  /** The deadline. The default is 30. */
  readonly seconds?: number;
  readonly input?: string | Uint8Array | undefined;
}

/** As `runProgram`. @throws HsmError `ERR_DEADLINE` if the program gave no verdict */
export async function runToEnd(
  program: string,
  args: readonly string[],
  options?: ProgramOptions,
): Promise<ProgramResult> {
  const result = await runProgram(program, args, options);
  if (result.unfinished !== undefined) throw new HsmError("ERR_DEADLINE", result.unfinished);
  return result;
}

/** Why the program has failed, from the last line of its errors. Undefined if it has succeeded. */
export function explainExit({ code, error, unfinished }: ProgramResult): string | undefined {
  if (code === 0) return undefined;
  return unfinished ?? (error.trim().split("\n").at(-1) || `it ended with ${code ?? "a crash"}`);
}

/**
 * Runs a tool that changes the host, such as systemctl, and returns its output.
 * @throws HsmError `ERR_INVALID_CONFIG` if it fails
 */
export async function runSystemTool(program: string, ...args: string[]): Promise<string> {
  const env = { PATH: `${process.env["PATH"] ?? "/usr/bin:/bin"}:/usr/sbin` };
  const result = await runProgram(program, args, { env, seconds: 120 });
  if (result.code === 0) return result.out;
  const reason = result.error.trim().replaceAll("\n", ": ") || explainExit(result);
  const text = `${program} ${args.join(" ")} failed: ${reason}. Remove the cause, and repeat this command`;
  throw new HsmError("ERR_INVALID_CONFIG", text);
}

/**
 * If root acts as another user, that user may choose what the program loads, or take it over. The program therefore gets
 * neither root's real user id, environment or terminal, nor the rights of any set-uid program.
 */
export function runProgram(
  program: string,
  args: readonly string[],
  { env, seconds = 30, input }: ProgramOptions = {},
): Promise<ProgramResult> {
  const isOthers = isImpersonating();
  const ids = [`--reuid=${process.geteuid?.()}`, `--regid=${process.getegid?.()}`];
  const confined = [...ids, "--keep-groups", "--no-new-privs", program, ...args];
  const child = spawn(isOthers ? "/usr/bin/setpriv" : program, isOthers ? confined : args, {
    stdio: [input === undefined ? "ignore" : "pipe", "pipe", "pipe"],
    timeout: 1000 * seconds,
    killSignal: "SIGKILL",
    detached: isOthers,
    env: { ...(isOthers ? harmlessEnvironment() : process.env), ...env },
  });
  // The exit code tells why a program has not read its input.
  child.stdin?.on("error", () => undefined).end(input);
  let out = "";
  let error = "";
  child.stdout?.setEncoding("utf8").on("data", (text: string) => (out += text));
  child.stderr?.setEncoding("utf8").on("data", (text: string) => (error += text));
  // The timeout of `spawn` ends with the program, but the program's children may keep its pipes open.
  const endMs = performance.now() + 1000 * seconds;
  const closePipes = (): void => {
    child.stdout?.destroy();
    child.stderr?.destroy();
  };
  child.once("exit", () => {
    const timer = setTimeout(closePipes, Math.max(0, endMs - performance.now()));
    child.once("close", () => clearTimeout(timer));
  });
  return new Promise((resolve) => {
    const end = (code: number | null, how?: string): void =>
      resolve({ code, out, error, unfinished: how && `${basename(program)} ${how}` });
    child.once("error", (cause) => {
      error = cause.message;
      end(null, isExhaustion(cause) ? `could not start (${error})` : undefined);
    });
    child.once("close", (code, signal) => {
      if (child.killed) return end(code, `did not finish within ${seconds} s`);
      // Other signals are crashes, and so faults of the program.
      end(
        code,
        /^SIG(KILL|TERM|INT|HUP)$/.test(signal ?? "") ? `was ended by ${signal}` : undefined,
      );
    });
  });
}
