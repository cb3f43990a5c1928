/**
 * Locates nats-server, and builds the command line for our own programs.
 *
 * @module
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { packagedServer } from "../../deployment/agent-config.js";
import { HsmError } from "../../base/errors.js";
import { findProgram, isExecutable, tools } from "../../base/process/find-program.js";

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
      "nats-server is missing: install it (docs/install/install.md), or run bin/setup in a source checkout",
    );
  }
  return found;
}

/**
 * Returns the Node.js arguments that run one of our programs as installed: its shebang options, then the file.
 */
export function asInstalled(file: string): string[] {
  const [first = ""] = readFileSync(file, "latin1").split("\n", 1);
  const shebang = first.startsWith("#!") ? first.split(" ") : [];
  return [...shebang.filter((arg) => arg.startsWith("--")), file];
}
