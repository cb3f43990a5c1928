/** @module Locates external programs. */
import { accessSync, constants } from "node:fs";
import { delimiter, join } from "node:path";
import { packageFolder } from "../package.js";

export const tools: string = join(packageFolder, ".tools/bin");

/**
 * Searches .tools/bin (filled by bin/setup), the PATH, and the sbin directories, where Debian installs servers
 * outside the PATH of ordinary users.
 */
export function findProgram(name: string): string | undefined {
  return [tools, ...(process.env["PATH"] ?? "").split(delimiter), "/usr/local/sbin", "/usr/sbin"]
    .map((folder) => join(folder, name))
    .find(isExecutable);
}

export function isExecutable(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
