/**
 * @module The releases of nats-server for tests in which they differ: the usual one, Debian's, those that
 * `bin/setup --with-nats-servers` has built, and the one that THSM_TEST_NATS_SERVER names.
 */
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { findNatsServer } from "../../src/admin/dev/programs.js";
import { packageFolder } from "../../src/base/package.js";

const folder = join(packageFolder, ".tools/nats-server");
const named = process.env["THSM_TEST_NATS_SERVER"];

const ofDebian = "/usr/sbin/nats-server";

/** One program for each release, oldest first. */
export const natsServers: readonly string[] = [
  ...new Map(
    [
      ...[ofDebian, ...built()].filter((file) => existsSync(file)),
      findNatsServer(),
      ...(named === undefined ? [] : [named]),
    ].map((binary) => [versionOf(binary), binary]),
  ),
]
  .toSorted(([one], [other]) => one.localeCompare(other, "en", { numeric: true }))
  .map(([, binary]) => binary);

/** For what takes long. */
export const oldestAndNewest: readonly string[] = [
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
    return readdirSync(folder).map((version) => join(folder, version, "nats-server"));
  } catch {
    return [];
  }
}
