/**
 * @module The error with which a node or daemon last exited, kept in its state directory. `thsm doctor` shows it, also
 * where there is no journal to ask.
 */
import { rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { parse } from "smol-toml";
import { decodeText, readSmallFile } from "../util/small-file.js";
import { describeError, detailOf, HsmError } from "../errors.js";

export type ServiceProgram = "thsm-node" | "thsm-pkcs11d";

/** A service that has run for this long has recovered from its last failure. */
export const recoveredMs = 10_000;
const maxBytes = 1 << 20;
const maxLength = 4000;

let fatal: { readonly error: unknown; readonly line: string } | undefined;

/** Prints the error with which the program is about to exit, and returns the exit code. */
export function reportFailure(program: ServiceProgram, error: unknown): number {
  const code = error instanceof HsmError ? "" : " (ERR_INTERNAL)";
  fatal = { error, line: `${program}: ${describeError(error)}${code}\n` };
  process.stderr.write(fatal.line);
  return 2;
}

/** Returns undefined if the configuration does not say where the state directory is. */
export async function failureFileOf(
  program: ServiceProgram,
  configFile: string,
): Promise<string | undefined> {
  const directory = await stateDirectoryOf(program, configFile).catch(() => undefined);
  return directory === undefined ? undefined : join(directory, `${program}.last-error`);
}

/**
 * Saves the line of `reportFailure` when this process exits. A process that only checks
 * its files leaves the record alone.
 */
export async function keepLastFailure(
  program: ServiceProgram,
  defaultConfig?: string,
): Promise<void> {
  const { values } = parseArgs({ strict: false, options: { config: { type: "string" } } });
  const { config = defaultConfig, ...modes } = values;
  if (typeof config !== "string" || Object.keys(modes).length > 0) return;
  const file = await failureFileOf(program, config);
  if (file === undefined) return;
  setTimeout(() => replace(file, undefined), recoveredMs).unref();
  process.on("exit", (code) => {
    // A second process that found the first one running says nothing about the service.
    if (detailOf(fatal?.error)?.kind === "already-running") return;
    const text = code === 0 ? undefined : fatal?.line.slice(0, maxLength);
    replace(file, text && `${new Date().toISOString()} ${text}`);
  });
}

function replace(file: string, text: string | undefined): void {
  try {
    rmSync(file, { force: true });
    // Exclusive, so that a symbolic link is never followed.
    if (text !== undefined) writeFileSync(file, text, { flag: "wx", mode: 0o600 });
  } catch {
    // The directory is missing, full or read-only, which the doctor finds by itself.
  }
}

async function stateDirectoryOf(
  program: ServiceProgram,
  configFile: string,
): Promise<string | undefined> {
  if (program === "thsm-node") return await pathIn(configFile, ["dataDir"]);
  const client = await pathIn(configFile, ["client"]);
  const file = client && (await pathIn(client, ["pinAttemptsFile", "identityFile"]));
  return file && dirname(file);
}

/** The first of these settings that the file has, as an absolute path. */
async function pathIn(file: string, settings: readonly string[]): Promise<string | undefined> {
  // The program itself must still be able to read a pipe.
  if (!statSync(file).isFile()) return undefined;
  const fields = parse(decodeText(await readSmallFile(file, maxBytes)));
  const value = settings.map((name) => fields[name]).find((one) => typeof one === "string");
  return value === undefined ? undefined : resolve(dirname(file), value);
}
