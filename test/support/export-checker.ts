/** @module Runs examples/check-export.py with Debian's Python, for which bin/setup installs the package `cryptography`. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { packageFolder } from "../../src/base/package.js";
import { need, type Need } from "./needs.js";
import { run, type Outcome } from "./run.js";

export const cryptography: Need = need(
  existsSync("/usr/lib/python3/dist-packages/cryptography"),
  "python3-cryptography",
);

export function checkExport(...paths: string[]): Promise<Outcome> {
  return run("/usr/bin/python3", [join(packageFolder, "examples/check-export.py"), ...paths]);
}
