/**
 * @module The error with which a node or daemon last exited, kept in its state directory. `thsm doctor` shows it, also
 * where there is no journal to ask.
 */
// oxlint-disable-next-line no-restricted-imports -- An exit handler is synchronous. `replace` applies the rule.
import { rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { parseArgs } from "node:util";
import { describeError, detailOf, HsmError } from "../errors.js";
import { requireMayWrite } from "./files.js";
import { pathsIn } from "./service-user.js";
import { authorsOf, hasService } from "./trust.js";

export type ServiceProgram = "thsm-node" | "thsm-pkcs11d";

/** A service that has run for this long has recovered from its last failure. */
export const recoveredMs = 10_000;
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
export function failureFileOf(program: ServiceProgram, configFile: string): string | undefined {
  const directory = stateDirectoryOf(program, configFile);
  return directory === undefined ? undefined : join(directory, `${program}.last-error`);
}

/**
 * Saves the line of `reportFailure` when this process exits. A process that only checks
 * its files leaves the record alone.
 */
export function keepLastFailure(program: ServiceProgram, defaultConfig?: string): void {
  const { values } = parseArgs({ strict: false, options: { config: { type: "string" } } });
  const { config = defaultConfig, ...modes } = values;
  if (typeof config !== "string" || Object.keys(modes).length > 0) return;
  // A service's configuration must not choose where root writes.
  const configs = [config, ...pathsIn(config, "client")];
  if (process.geteuid?.() === 0 && hasService(configs.flatMap(authorsOf))) return;
  const file = failureFileOf(program, config);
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
    requireMayWrite(file);
    rmSync(file, { force: true });
    // Exclusive, so that a symbolic link is never followed.
    if (text !== undefined) writeFileSync(file, text, { flag: "wx", mode: 0o600 });
  } catch {
    // The directory is missing, full or read-only, which the doctor finds by itself.
  }
}

function stateDirectoryOf(program: ServiceProgram, configFile: string): string | undefined {
  if (program === "thsm-node") return pathsIn(configFile, "dataDir")[0];
  const [client] = pathsIn(configFile, "client");
  const [file] = client === undefined ? [] : pathsIn(client, "pinAttemptsFile", "identityFile");
  return file && dirname(file);
}
