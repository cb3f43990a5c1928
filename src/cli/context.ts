/**
 * Output, prompts and login, shared by all commands. Results go to stdout (as JSON with --json),
 * and everything else to stderr.
 *
 * @module
 */
// oxlint-disable-next-line no-restricted-imports -- Only for standard output.
import { writeFileSync } from "node:fs";
import { createInterface } from "node:readline/promises";
import { Writable } from "node:stream";
import { readClientConfig, type HsmClient } from "../client/index.js";
import { HsmError, reasonOf } from "../errors.js";
import { escapeJson, printable } from "../util/one-line.js";
import { printMessage, printWarning } from "../process/terminal.js";
import { type ClientChoice, configFile } from "../procedures/member-config.js";
import {
  withPinFrom,
  newPinFrom,
  passphrasesFrom,
  readSecret,
} from "../procedures/secret-sources.js";

export interface GlobalOptions extends ClientChoice {
  readonly json?: boolean;
  readonly quiet?: boolean;
}

/**
 * Prints a command's result: one JSON value with --json, otherwise the text. With --quiet, it prints only if the command
 * fails. It escapes all control characters except line feeds, which the caller escapes with `oneLine`.
 */
export function print(options: GlobalOptions, value: unknown, text: string): void {
  const answer = answerOf(options, value, text);
  if (options.quiet !== true) {
    process.stdout.write(answer);
    return;
  }
  process.once("exit", (code) => {
    try {
      if (code !== 0) writeFileSync(process.stdout.fd, answer);
    } catch (error) {
      printMessage(`thsm: cannot write to standard output: ${reasonOf(error)}`);
    }
  });
}

/** What `print` writes. */
export function answerOf(options: GlobalOptions, value: unknown, text: string): string {
  return `${options.json === true ? escapeJson(JSON.stringify(value)) : printable(text)}\n`;
}

/** A redundant flag causes a warning and not an error, so that existing scripts keep working. */
export function warnOfUnusedFlag(flag: string, condition: string): void {
  printMessage(`warning: ${flag} has no effect ${condition}`);
}

/** Opens the identity key: PIN from THSM_PIN, the configuration's pinSource, or the terminal. */
export async function login(options: GlobalOptions, client: HsmClient): Promise<void> {
  if (client.unlocked) return;
  const fromEnvironment = process.env["THSM_PIN"];
  if (fromEnvironment !== undefined) return void (await client.unlock(fromEnvironment)).fill(0);
  const { pinSource } = await readClientConfig(configFile(options));
  const otherwise =
    "a PIN is needed: set pinSource in client.toml or THSM_PIN, or run this on a terminal";
  (await withPin(pinSource, otherwise, (pin) => client.unlock(pin))).fill(0);
}

/** Runs `use` with the current PIN, from the file or the terminal. */
export async function withPin<T>(
  source: string | undefined,
  otherwise: string,
  use: (pin: string) => Promise<T>,
): Promise<T> {
  if (source === undefined) return await use(await promptSecret("PIN", otherwise));
  return await withPinFrom(source, use);
}

/**
 * Reads a code from the terminal, or from a file that only its owner may read. The code may span several lines.
 * @throws HsmError `ERR_NOT_LOGGED_IN` with the message `otherwise` if there is neither a file nor a terminal
 */
export async function readSecretText(
  source: string | undefined,
  prompt: string,
  otherwise: string,
): Promise<string> {
  return source === undefined
    ? await promptSecret(prompt, otherwise)
    : (await readSecret(source)).whole;
}

/** The passphrases to try, in order. @throws as `readSecretText` */
export async function readPassphrases(
  source: string | undefined,
  prompt: string,
  otherwise: string,
): Promise<string[]> {
  if (source === undefined) return [await promptSecret(prompt, otherwise)];
  return await passphrasesFrom(source);
}

async function promptSecret(prompt: string, otherwise: string): Promise<string> {
  if (!process.stdin.isTTY) throw new HsmError("ERR_NOT_LOGGED_IN", otherwise);
  process.stderr.write(`${prompt}: `);
  const muted = new Writable({ write: (_chunk, _encoding, done) => done() });
  const terminal = createInterface({ input: process.stdin, output: muted, terminal: true });
  try {
    return await terminal.question("");
  } finally {
    terminal.close();
    process.stderr.write("\n");
  }
}

const portablePinBytes = 31;

/** Reads a new PIN. On a terminal, it must be entered twice. */
export async function readNewPin(source: string | undefined, otherwise: string): Promise<string> {
  const pin = await (source === undefined ? promptNewPin(otherwise) : newPinFrom(source));
  if (Buffer.byteLength(pin) > portablePinBytes)
    printWarning(
      `the PIN is longer than ${portablePinBytes} bytes, so some applications cannot log in with it, such as BIND with pkcs11-provider 1.0. For those, set a shorter one with thsm pin change`,
    );
  return pin;
}

async function promptNewPin(otherwise: string): Promise<string> {
  const pin = await promptSecret("new PIN", otherwise);
  if ((await promptSecret("repeat the new PIN", otherwise)) === pin) return pin;
  throw new HsmError("ERR_INVALID_ARGUMENT", "the new PINs do not match");
}

/** Aborts on SIGINT, SIGTERM or SIGHUP, so that the running operation can clean up. */
export function untilInterrupted(): AbortSignal {
  const interrupted = new AbortController();
  const interrupt = (): void => interrupted.abort();
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.once(signal, interrupt);
  return interrupted.signal;
}
