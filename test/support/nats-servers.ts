/**
 * @module The releases of nats-server for tests in which they differ: the usual one, those that
 * `bin/setup --with-nats-servers` has built, and the one that THSM_TEST_NATS_SERVER names.
 */
import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { findNatsServer } from "../../src/cli/programs.js";
import { packageFolder } from "../../src/package.js";

const folder = join(packageFolder, ".tools/nats-server");
const named = process.env["THSM_TEST_NATS_SERVER"];

export const natsServers: readonly string[] = [
  ...new Set([findNatsServer(), ...built(), ...(named === undefined ? [] : [named])]),
];

/** For what takes long. */
export const usualAndNewest: readonly string[] = [
  ...new Set([...natsServers.slice(0, 1), ...natsServers.slice(-1)]),
];

/** 2.9 hangs, takes along what it leads, and acknowledges what it does not store. */
export function outlastsFullDisk(binary: string): boolean {
  return !versionOf(binary).startsWith("2.9.");
}

export function versionOf(binary: string): string {
  return /\bv(\d\S*)/.exec(execFileSync(binary, ["--version"], { encoding: "utf8" }))?.[1] ?? "";
}

function built(): string[] {
  try {
    return readdirSync(folder)
      .toSorted()
      .map((version) => join(folder, version, "nats-server"));
  } catch {
    return [];
  }
}
