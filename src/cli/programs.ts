/** @module Where other people's programs are found, and how ours are started. */
import { accessSync, constants, readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { HsmError } from "../errors.js";
import { packageFolder } from "../package.js";

const tools = join(packageFolder, ".tools/bin");

/**
 * A program in .tools/bin, where bin/setup puts what it builds, on PATH, or where Debian puts
 * servers: outside the PATH of users other than root.
 */
export function findProgram(name: string): string | undefined {
  return [tools, ...(process.env["PATH"] ?? "").split(delimiter), "/usr/local/sbin", "/usr/sbin"]
    .map((folder) => join(folder, name))
    .find(isExecutable);
}

/**
 * The server that `THSM_NATS_SERVER` names, else the one that `findProgram` finds.
 * @throws HsmError `ERR_INVALID_CONFIG` that says what to install
 */
export function findNatsServer(): string {
  const found = process.env["THSM_NATS_SERVER"] || findProgram("nats-server");
  if (found === undefined) {
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      "nats-server is missing: install it (docs/install.md), or run bin/setup in a source checkout",
    );
  }
  return found;
}

function isExecutable(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

/** Node.js' arguments for one of our programs: the options of its first line, which an installed command obeys, and the file. */
export function asInstalled(file: string): string[] {
  const [first = ""] = readFileSync(file, "latin1").split("\n", 1);
  const words = first.startsWith("#!") ? first.split(" ") : [];
  return [...words.filter((word) => word.startsWith("--")), file];
}
