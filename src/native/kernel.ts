/**
 * @module What Node.js cannot ask the kernel for, through the addon of `addon/`: who connected to a Unix
 * socket, locks on files, which end with the process that holds them, and that nobody reads our memory. And what our C
 * code knows: the PKCS#11 module's configuration, and the arithmetic of `ifma.ts`.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { getSystemErrorName } from "node:util";

export interface Addon {
  /** Process, user, and all groups, of whoever is at the other end of a Unix socket. */
  readonly peer: (fd: number) => number[] | undefined;
  /** 0, or the number of an error. */
  readonly lock: (fd: number, exclusive: boolean) => number;
  readonly moduleConfig: () => ModuleConfig;
  /** No core dumps, and no debugger but root's, from now on. */
  readonly conceal: () => void;
  /** R is 2 to this power for a modulus of so many bytes; 0 where this processor or this length is not served. */
  readonly montgomeryBits: (length: number) => number;
  /** Overwrites `number` with its power, all big-endian; false when it is not served. `rSquared` is R² mod N. */
  readonly power: (
    modulus: Uint8Array,
    rSquared: Uint8Array,
    exponent: Uint8Array,
    number: Uint8Array,
  ) => boolean;
}

/** `pkcs11.conf` as the PKCS#11 module reads it here, or why it cannot. */
export type ModuleConfig = { readonly path: string } & (
  | { readonly why: string }
  | { readonly socket: string; readonly tokens: readonly string[] }
);

const addonFile = fileURLToPath(new URL("./kernel.node", import.meta.url));
let loaded: Addon | undefined;

/** @throws Error when it was not built, or for another machine */
export function loadAddon(): Addon {
  if (loaded === undefined) {
    const module: { exports: Partial<Addon> } = { exports: {} };
    process.dlopen(module, addonFile);
    const { peer, lock, moduleConfig, conceal, montgomeryBits, power } = module.exports;
    const isWhole = peer && lock && moduleConfig && conceal && montgomeryBits && power;
    if (!isWhole)
      throw new Error(
        `${addonFile} was built for another version of Threshold HSM: run npm run build`,
      );
    loaded = { peer, lock, moduleConfig, conceal, montgomeryBits, power };
  }
  return loaded;
}

/**
 * Locks an open file (`flock`), at once or not at all: false when another open file has a lock that excludes
 * this one, in whatever process, container or, over NFS, machine. It ends when the file is closed.
 * @throws Error where nothing can be locked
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

/** A lock belongs to the open file, so it stays when the program that took it on our descriptor has ended. */
async function lockByProgram(fd: number, kind: "exclusive" | "shared"): Promise<boolean> {
  const options = ["-n", kind === "exclusive" ? "-x" : "-s", "3"];
  try {
    const child = spawn("flock", options, { stdio: ["ignore", "ignore", "ignore", fd] });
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
