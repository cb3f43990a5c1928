/** @module This package's location and version. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

/** Two levels up, both from dist/src and from the programs in dist/programs. */
export const packageFolder: string = fileURLToPath(new URL("../../", import.meta.url));

const versionFile = join(packageFolder, "dist/programs/VERSION");

/** The version and commit, as `bin/version` has written them. The output of tsc alone has neither. */
export const softwareVersion: string = existsSync(versionFile)
  ? readFileSync(versionFile, "utf8").trim()
  : "0.0.0-unknown";
