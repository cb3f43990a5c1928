/**
 * @module The error with which a node or daemon last exited, kept in its state directory. `thsm doctor` shows it, also
 * where there is no journal to ask.
 */
import { rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { parse } from "smol-toml";
import { decodeText, readSmallFile } from "../util/small-file.js";

export type ServiceProgram = "thsm-node" | "thsm-pkcs11d";

/** A service that has run for this long has recovered from its last failure. */
export const recoveredMs = 10_000;
const maxBytes = 1 << 20;
const maxLength = 4000;

/** Returns undefined if the configuration does not say where the state directory is. */
export async function failureFileOf(
  program: ServiceProgram,
  configFile: string,
): Promise<string | undefined> {
  const directory = await stateDirectoryOf(program, configFile).catch(() => undefined);
  return directory === undefined ? undefined : join(directory, `${program}.last-error`);
}

/**
 * Saves the line `program: …` that this process prints to stderr before it exits with an error. A process that only
 * checks its files leaves the record alone.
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
  let fatal: string | undefined;
  const { stderr } = process;
  const write = stderr.write.bind(stderr);
  stderr.write = (text: string | Uint8Array, ...rest: unknown[]): boolean => {
    if (typeof text === "string" && text.startsWith(`${program}: `)) fatal = text;
    return Reflect.apply(write, undefined, [text, ...rest]) === true;
  };
  setTimeout(() => replace(file, undefined), recoveredMs).unref();
  process.on("exit", (code) => {
    // A second process that found the first one running says nothing about the service.
    if (fatal !== undefined && /is in use by process|another daemon listens/.test(fatal)) return;
    const text = code === 0 ? undefined : fatal?.slice(0, maxLength);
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
