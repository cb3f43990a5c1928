/** @module The client's login, and the prompts for secrets and confirmations. */
import { createInterface } from "node:readline/promises";
import { Writable } from "node:stream";
import { readClientConfig, type HsmClient } from "../client/index.js";
import { HsmError } from "../base/errors.js";
import { printWarning, prompted } from "../base/process/terminal.js";
import { configFile, withClient } from "../admin/member-config.js";
import { withPinFrom, newPinFrom, passphrasesFrom, readSecret } from "../admin/secret-sources.js";
import type { Context, GlobalOptions } from "./row.js";

/** Connects the client of --config, until the command ends. From here on, root acts as that client's user. */
export function openClient(context: Context): Promise<HsmClient> {
  return context.hold((use) => withClient(context, use));
}

/** As `openClient`, for a command that needs the identity key. */
export async function openUnlockedClient(context: Context): Promise<HsmClient> {
  const client = await openClient(context);
  await login(context, client);
  return client;
}

/** Opens the identity key: PIN from THSM_PIN, the configuration's pinSource, or the terminal. */
export async function login(options: GlobalOptions, client: HsmClient): Promise<void> {
  if (client.unlocked) return;
  const fromEnvironment = process.env["THSM_PIN"];
  if (fromEnvironment !== undefined) return void (await client.unlock(fromEnvironment)).fill(0);
  const { pinSource } = await readClientConfig(configFile(options));
  const otherwise = "a PIN is needed: set pinSource in client.toml or THSM_PIN";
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
 * @throws HsmError `ERR_NOT_LOGGED_IN` with a message that begins with `otherwise`, if there is neither a file nor a terminal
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
  if (!process.stdin.isTTY)
    throw new HsmError("ERR_NOT_LOGGED_IN", `${otherwise}, or run this on a terminal`);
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

/** False if there is no terminal to ask on. */
export async function answersYes(question: string): Promise<boolean> {
  return process.stdin.isTTY && (await prompted(question)).trim() === "yes";
}
