/** @module The checkout whose installation procedure and programs a cluster uses. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { packageFolder } from "../../src/base/package.js";
import { asInstalled } from "../../src/admin/dev/programs.js";
import type { install } from "./install.js";

export interface Build {
  /** A built checkout. */
  readonly folder: string;
  /** The Node.js that runs its programs. */
  readonly node: string;
}

export const ownBuild: Build = { folder: packageFolder, node: process.execPath };

/** Each build writes its own roster and server.conf, so that a comparison includes changes to them. */
export async function installerOf({ folder }: Build): Promise<typeof install> {
  const file = pathToFileURL(join(folder, "dist/tools/faults/install.js"));
  return ((await import(file.href)) as { install: typeof install }).install;
}

/** With the timer slack of the build's thsm-nats.service. */
export function serverCommandOf(
  { folder }: Build,
  ...command: [string, ...string[]]
): [string, ...string[]] {
  const unit = readFileSync(join(folder, "packaging/systemd/thsm-nats.service"), "utf8");
  const [, ms] = /^TimerSlackNSec=(\d+)ms$/m.exec(unit) ?? [];
  if (ms === undefined) return command;
  return ["sh", "-c", `echo ${ms}000000 >/proc/self/timerslack_ns && exec "$@"`, "sh", ...command];
}

/** With the Node.js options of the packaged program. */
export function commandOf(
  { folder, node }: Build,
  program: string,
  ...parameters: string[]
): [string, ...string[]] {
  return [node, ...asInstalled(join(folder, `dist/programs/${program}.js`)), ...parameters];
}
