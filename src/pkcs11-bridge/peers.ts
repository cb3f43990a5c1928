/**
 * @module Authorizes connections by the peer's credentials (SO_PEERCRED, SO_PEERGROUPS), because the socket's
 * permissions may be misconfigured.
 */
import { readFileSync, statSync } from "node:fs";
import type { Socket } from "node:net";
import { HsmError, reasonOf } from "../base/errors.js";
import { loadAddon } from "../base/native/kernel.js";

export interface Peer {
  readonly pid: number;
  readonly uid: number;
  /** The primary group, then the supplementary groups. */
  readonly groups: readonly number[];
}

/** All peers that the kernel does not identify count as this one user. */
const unknownUid = -1;

/** Returns the peer's user, and the reason if the peer is refused. */
export type PeerCheck = (socket: Socket) => { readonly uid: number; readonly refusal?: string };

/**
 * Creates the check for an existing socket. With `allowed` = "modes", only the socket's permissions apply.
 * Otherwise it admits the listed user names and ids, the daemon's user and root. It also admits the socket's
 * group if `socketMode` (default: the current mode) lets the group connect.
 * @throws HsmError `ERR_INVALID_CONFIG` for an unknown user, or if the native addon cannot be loaded
 */
export function peerCheck(
  allowed: "modes" | readonly string[],
  socketPath: string,
  socketMode?: number,
): PeerCheck {
  if (allowed === "modes") {
    const peerOfDescriptor = tryPeerLookup();
    return (socket) => ({ uid: peerOfDescriptor?.(descriptorOf(socket))?.uid ?? unknownUid });
  }
  const peerOf = loadPeerLookup();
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

/** Checks the prerequisites of `peerCheck` before the socket exists. @throws HsmError `ERR_INVALID_CONFIG` */
export function requirePeers(allowed: "modes" | readonly string[]): void {
  if (allowed === "modes") return;
  loadPeerLookup();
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

/** With "modes", peer credentials are optional. */
function tryPeerLookup(): ((fd: number) => Peer | undefined) | undefined {
  try {
    return loadPeerLookup();
  } catch {
    return undefined;
  }
}

function loadPeerLookup(): (fd: number) => Peer | undefined {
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
