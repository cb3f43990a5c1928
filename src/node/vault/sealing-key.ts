/** @module Fetches the key that protects a sealed node secret, from a systemd credential or from a command. */
import { spawn, type SpawnOptions } from "node:child_process";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { existsSync } from "node:fs";
import { HsmError, reasonOf } from "../../base/errors.js";
import { joinSecrets } from "../../base/native/secrets.js";
import { oneLine } from "../../base/util/one-line.js";
import { harmlessEnvironment, isImpersonating, type Owner } from "../../base/process/users.js";

export const credentialName = "thsm-seal";
/** HKDF does not slow down guessing, so a passphrase must not pass for a key. */
const minBytes = 32;
const maxBytes = 4096;
const commandMs = 30_000;
const maxComplaint = 300;

/** Where the sealing key comes from: the output of this shell command, or without one, the credential. */
export interface Seal {
  readonly command?: string | undefined;
}

export type Fetch = (seal: Seal) => Promise<Uint8Array>;

/** Whether this process has the credential. Some releases of systemd also pass the variable to a login on the console. */
export function hasCredential(): boolean {
  const directory = process.env["CREDENTIALS_DIRECTORY"];
  return directory !== undefined && existsSync(join(directory, credentialName));
}

/** Whether this process can fetch the key. */
export function canFetch({ command }: Seal): boolean {
  return command !== undefined || hasCredential();
}

/** A command runs as `user`. The caller erases the key. @throws HsmError `ERR_INVALID_CONFIG` */
export async function fetchSealingKey({ command }: Seal, user?: Owner): Promise<Uint8Array> {
  if (command !== undefined) return await keyFromCommand(command, user);
  const directory = process.env["CREDENTIALS_DIRECTORY"];
  if (directory === undefined) refuse(`systemd has not passed the credential ${credentialName}`);
  const key = await readFile(join(directory, credentialName)).catch((error: unknown) =>
    refuse(`cannot read the credential ${credentialName}: ${reasonOf(error)}`),
  );
  return requireLength(key, `the credential ${credentialName}`);
}

/** The node's user can write the command. It must not inherit root's environment, or return to root as the real user. */
function keyFromCommand(command: string, user: Owner | undefined): Promise<Uint8Array> {
  const shell = ["/bin/sh", "-c", command];
  const isOther = user !== undefined && user.uid !== process.geteuid?.();
  if (process.getuid?.() !== process.geteuid?.()) refuse("only the node's user runs the command");
  if (!isOther && !isImpersonating()) return keyFromProgram(shell);
  const ids = isOther
    ? [`--reuid=${user.uid}`, `--regid=${user.gid}`, `--groups=${user.groups.join()}`]
    : [];
  const confined = ["/usr/bin/setpriv", ...ids, "--no-new-privs", ...shell];
  return keyFromProgram(confined, { env: harmlessEnvironment(), cwd: "/" });
}

/** The program's whole output, which the caller erases. @throws HsmError `ERR_INVALID_CONFIG` */
export async function keyFromProgram(
  [program = "", ...words]: readonly string[],
  options: Pick<SpawnOptions, "env" | "cwd"> = {},
): Promise<Uint8Array> {
  // In its own session, the program has no terminal, and its children can be ended with it.
  const child = spawn(program, words, {
    ...options,
    stdio: ["ignore", "pipe", "pipe"],
    detached: true,
  });
  const chunks: Buffer[] = [];
  let complaint = "";
  const failure = await new Promise<string | undefined>((resolve) => {
    const end = (reason: string | undefined): void => {
      clearTimeout(timer);
      resolve(reason);
    };
    const timer = setTimeout(end, commandMs, `did not finish within ${commandMs / 1000} s`);
    child.stdout.on("data", (chunk: Buffer) => {
      chunks.push(chunk);
      if (chunks.reduce((sum, { length }) => sum + length, 0) > maxBytes)
        end(`printed more than ${maxBytes} bytes`);
    });
    child.stderr.on(
      "data",
      (chunk: Buffer) => (complaint = (complaint + String(chunk)).slice(-maxComplaint)),
    );
    child.once("error", (error) => end(`cannot start: ${reasonOf(error)}`));
    child.once("close", (status, signal) =>
      end(status === 0 ? undefined : `ended with ${signal ?? `status ${status}`}`),
    );
  });
  for (const stream of [child.stdout, child.stderr]) stream.destroy();
  if (failure !== undefined) endGroup(child.pid);
  try {
    const said = complaint.trim() === "" ? "" : `: ${oneLine(complaint.trim())}`;
    if (failure !== undefined) refuse(`the command for the sealing key ${failure}${said}`);
    return requireLength(joinSecrets(chunks), "the command's output");
  } finally {
    for (const chunk of chunks) chunk.fill(0);
  }
}

function endGroup(leader: number | undefined): void {
  try {
    if (leader !== undefined) process.kill(-leader, "SIGKILL");
  } catch {
    // All its processes have ended.
  }
}

function requireLength(key: Uint8Array, what: string): Uint8Array {
  if (key.length >= minBytes && key.length <= maxBytes) return key;
  key.fill(0);
  return refuse(
    `${what} has ${key.length} bytes, but a sealing key has ${minBytes} to ${maxBytes}`,
  );
}

function refuse(text: string): never {
  throw new HsmError("ERR_INVALID_CONFIG", text);
}
