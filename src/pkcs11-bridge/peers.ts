/**
 * @module Who may talk to the daemon, by what the kernel says of the process that connected
 * (SO_PEERCRED, SO_PEERGROUPS), not by who could reach the socket: its modes may be wrong, and root makes mistakes.
 */
import { readFileSync, statSync } from "node:fs";
import type { Socket } from "node:net";
import { HsmError, reasonOf } from "../errors.js";
import { loadAddon } from "../native/kernel.js";

export interface Peer {
  readonly pid: number;
  readonly uid: number;
  /** Its first group, then all others. */
  readonly groups: readonly number[];
}

/** Whom the kernel does not name: all of them are one user. */
const unknownUid = -1;

/** Who connects, and why not if they may not. */
export type PeerCheck = (socket: Socket) => { readonly uid: number; readonly refusal?: string };

/**
 * The check for a socket that is there. `allowed`: "modes" trusts the socket's permissions alone;
 * else user names and numbers beside the daemon's own user and root; and the socket's group, when its
 * mode (`socketMode`, else the one it has) lets the group connect.
 * @throws HsmError `ERR_INVALID_CONFIG` for a user that is none, or when the kernel cannot be asked
 */
export function peerCheck(
  allowed: "modes" | readonly string[],
  socketPath: string,
  socketMode?: number,
): PeerCheck {
  if (allowed === "modes") {
    const ask = tryKernel();
    return (socket) => ({ uid: ask?.(descriptorOf(socket))?.uid ?? unknownUid });
  }
  const peerOf = askKernel();
  const { gid, mode } = statSync(socketPath);
  const group = ((socketMode ?? mode) & 0o020) === 0 ? undefined : gid;
  const users = new Set([0, process.geteuid?.() ?? 0, ...allowed.map(uidOf)]);
  return (socket) => {
    const peer = peerOf(descriptorOf(socket));
    if (peer === undefined) {
      return { uid: unknownUid, refusal: "the kernel did not identify the connecting process" };
    }
    const { uid, pid } = peer;
    if (users.has(uid) || (group !== undefined && peer.groups.includes(group))) return { uid };
    return {
      uid,
      refusal: `uid ${uid} (process ${pid}) is not listed under peers in pkcs11d.toml`,
    };
  };
}

/**
 * What `peerCheck` needs that a socket which is not there yet cannot tell.
 * @throws HsmError `ERR_INVALID_CONFIG`
 */
export function requirePeers(allowed: "modes" | readonly string[]): void {
  if (allowed === "modes") return;
  askKernel();
  allowed.forEach(uidOf);
}

function uidOf(user: string): number {
  if (/^\d{1,10}$/.test(user)) return Number(user);
  const line = readFileSync("/etc/passwd", "utf8")
    .split("\n")
    .find((one) => one.startsWith(`${user}:`));
  if (line === undefined) {
    throw new HsmError("ERR_INVALID_CONFIG", `peers: there is no user ${JSON.stringify(user)}`);
  }
  return Number(line.split(":")[2]);
}

function descriptorOf(socket: Socket): number {
  const handle: unknown = Reflect.get(socket, "_handle");
  const fd: unknown = typeof handle === "object" && handle !== null && Reflect.get(handle, "fd");
  return typeof fd === "number" ? fd : -1;
}

/** What "modes" can do without. */
function tryKernel(): ((fd: number) => Peer | undefined) | undefined {
  try {
    return askKernel();
  } catch {
    return undefined;
  }
}

function askKernel(): (fd: number) => Peer | undefined {
  let addon: ReturnType<typeof loadAddon>;
  try {
    addon = loadAddon();
  } catch (cause) {
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `cannot load the native addon that identifies connecting processes: ${reasonOf(cause)}. Build it with npm run build, or set peers = "modes" in pkcs11d.toml to rely on the socket's permissions`,
      { cause },
    );
  }
  return (fd) => {
    const [pid, uid, ...groups] = addon.peer(fd) ?? [];
    return pid === undefined || uid === undefined ? undefined : { pid, uid, groups };
  };
}
