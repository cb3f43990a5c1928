/**
 * @module Loads the native addon (`base/addon/`). It provides socket peer credentials, file locks, memory
 * protection, the PKCS#11 module's configuration parser and the arithmetic of `ifma.ts`.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { getSystemErrorName } from "node:util";

export interface Addon {
  /** The pid, uid and all groups of a Unix socket's peer. */
  readonly peer: (fd: number) => number[] | undefined;
  /** Returns 0 or an errno. */
  readonly lock: (fd: number, exclusive: boolean) => number;
  readonly moduleConfig: () => ModuleConfig;
  /** Disables core dumps, and debugging by anyone but root. */
  readonly conceal: () => void;
  /** log2(R) for a modulus of `length` bytes, or 0 if the processor or the length is unsupported. */
  readonly montgomeryBits: (length: number) => number;
  /**
   * Replaces `number` by its power, or returns false if unsupported. All values are big-endian. `rSquared` is
   * R² mod N.
   */
  readonly power: (
    modulus: Uint8Array,
    rSquared: Uint8Array,
    exponent: Uint8Array,
    number: Uint8Array,
  ) => boolean;
}

/** `pkcs11.conf` as the PKCS#11 module reads it here, or why it cannot. */
type ModuleConfig = { readonly path: string } & (
  | { readonly why: string }
  | { readonly socket: string; readonly tokens: readonly string[] }
);

const addonFile = fileURLToPath(new URL("./kernel.node", import.meta.url));
let loaded: Addon | undefined;

/** @throws Error if the addon is missing, or was built for another platform or version */
export function loadAddon(): Addon {
  if (loaded === undefined) {
    const module: { exports: Partial<Addon> } = { exports: {} };
    process.dlopen(module, addonFile);
    const { peer, lock, moduleConfig, conceal, montgomeryBits, power } = module.exports;
    const isComplete = peer && lock && moduleConfig && conceal && montgomeryBits && power;
    if (!isComplete)
      throw new Error(
        `${addonFile} was built for another version of Threshold HSM: run npm run build`,
      );
    loaded = { peer, lock, moduleConfig, conceal, montgomeryBits, power };
  }
  return loaded;
}

/**
 * Non-blocking `flock`. False if a conflicting lock exists in any process, container or (over NFS) machine.
 * Closing the file releases the lock.
 * @throws Error if locking is unavailable
 */
export async function tryLock(fd: number, kind: "exclusive" | "shared"): Promise<boolean> {
  let addon;
  try {
    addon = loadAddon();
  } catch {
    return await lockByProgram(fd, kind);
  }
  const failed = addon.lock(fd, kind === "exclusive");
  if (failed === 0) return true;
  const reason = getSystemErrorName(-failed);
  if (reason === "EAGAIN") return false;
  throw new Error(`the file system does not support file locks (${reason})`);
}

/** A lock belongs to the open file, so it outlives the child process that took it on our descriptor. */
async function lockByProgram(fd: number, kind: "exclusive" | "shared"): Promise<boolean> {
  const options = ["-n", kind === "exclusive" ? "-x" : "-s", "3"];
  try {
    const child = spawn("flock", options, {
      stdio: ["ignore", "ignore", "ignore", fd],
      // Root may be acting as a service's user, who must reach neither root's environment nor its terminal.
      env: { PATH: process.env["PATH"] },
      detached: true,
    });
    const [code]: unknown[] = await once(child, "close");
    if (code === 0 || code === 1) return code === 0;
    throw new Error(`flock exited with status ${String(code)}`);
  } catch (cause) {
    throw new Error(
      `file locking is unavailable: build ${addonFile} with npm run build, or install flock from util-linux`,
      { cause },
    );
  }
}
