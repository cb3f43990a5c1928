/**
 * Locates external programs, and builds the command line for our own.
 *
 * @module
 */
import { accessSync, constants, readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { packagedServer } from "../deployment/agent-config.js";
import { HsmError } from "../errors.js";
import { packageFolder } from "../package.js";

const tools = join(packageFolder, ".tools/bin");

/**
 * Searches .tools/bin (filled by bin/setup), the PATH, and the sbin directories, where Debian installs servers
 * outside the PATH of ordinary users.
 */
export function findProgram(name: string): string | undefined {
  return [tools, ...(process.env["PATH"] ?? "").split(delimiter), "/usr/local/sbin", "/usr/sbin"]
    .map((folder) => join(folder, name))
    .find(isExecutable);
}

/**
 * Returns the server that `THSM_NATS_SERVER` names, or else the pinned one from bin/setup or our package, or else any.
 * @throws HsmError `ERR_INVALID_CONFIG` with installation advice
 */
export function findNatsServer(): string {
  const found =
    process.env["THSM_NATS_SERVER"] ||
    [join(tools, "nats-server"), packagedServer].find(isExecutable) ||
    findProgram("nats-server");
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

/**
 * Returns the Node.js arguments that run one of our programs as installed: its shebang options, then the file.
 */
export function asInstalled(file: string): string[] {
  const [first = ""] = readFileSync(file, "latin1").split("\n", 1);
  const shebang = first.startsWith("#!") ? first.split(" ") : [];
  return [...shebang.filter((arg) => arg.startsWith("--")), file];
}
