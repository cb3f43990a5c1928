/** @module This package's location and version. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { HsmError } from "./errors.js";

/** Two levels up, both from dist/src and from the programs in dist/programs. */
export const packageFolder: string = fileURLToPath(new URL("../../", import.meta.url));

/** Read from package.json, which Node.js needs beside the built files anyway. */
export const softwareVersion: string = versionIn(
  JSON.parse(readFileSync(join(packageFolder, "package.json"), "utf8")),
);

function versionIn(description: unknown): string {
  const isObject = typeof description === "object" && description !== null;
  if (isObject && "version" in description && typeof description.version === "string") {
    return description.version;
  }
  throw new HsmError("ERR_INVALID_CONFIG", "package.json has no version field");
}
