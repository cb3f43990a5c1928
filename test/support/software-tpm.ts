/** @module A TPM in a process, which systemd-creds and tpm2-tools reach through a socket. */
import { spawn, type ChildProcess } from "node:child_process";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "./eventually.js";

/**
 * systemd 252 leaves its sessions open. On a real machine, the kernel's resource manager closes them, and keeps those of
 * concurrent users apart, such as a command and the hourly test.
 */
export const credsWrapper = `#!/bin/sh
exec 9<"$0"
flock 9
tpm2_flushcontext --loaded-session
exec /usr/bin/systemd-creds "$@"`;

export interface SoftwareTpm {
  readonly process: ChildProcess;
  readonly env: Readonly<Record<string, string>>;
}

export async function startTpm(directory: string): Promise<SoftwareTpm> {
  mkdirSync(directory);
  const socket = join(directory, "socket");
  const sockets = [
    "--server",
    `type=unixio,path=${socket}`,
    "--ctrl",
    `type=unixio,path=${socket}.ctrl`,
  ];
  const state = [
    "--tpm2",
    "--tpmstate",
    `dir=${directory}`,
    "--flags",
    "not-need-init,startup-clear",
  ];
  const child = spawn("swtpm", ["socket", ...state, ...sockets], { stdio: "ignore" });
  await eventually("the TPM's sockets", () => existsSync(socket) && existsSync(`${socket}.ctrl`));
  const device = `swtpm:path=${socket}`;
  writeFileSync(join(directory, "systemd-creds"), credsWrapper, { mode: 0o755 });
  const PATH = `${directory}:${process.env["PATH"]}`;
  return { process: child, env: { SYSTEMD_TPM2_DEVICE: device, TPM2TOOLS_TCTI: device, PATH } };
}
