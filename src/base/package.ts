/** @module This package's location and version. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

const here = import.meta.dirname;

/** The parent of dist, which has this code in src/ and in the bundled programs. */
export const packageFolder: string = here.slice(0, here.lastIndexOf("/dist/") + 1);

const versionFile = join(packageFolder, "dist/programs/VERSION");

/** The version and commit, as `bin/version` has written them. The output of tsc alone has neither. */
export const softwareVersion: string = existsSync(versionFile)
  ? readFileSync(versionFile, "utf8").trim()
  : "0.0.0-unknown";
