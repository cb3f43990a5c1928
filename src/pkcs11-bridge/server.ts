/** @module The daemon's Unix socket, and the connections on it. */
import { setMaxListeners } from "node:events";
import { chmodSync } from "node:fs";
import { lstat, readFile, readlink, unlink } from "node:fs/promises";
import { connect, createServer, type Server, type Socket } from "node:net";
import { dirname } from "node:path";
import {
  canGenerate,
  keyAlgorithms,
  requireSafeDirectory,
  type HsmClient,
  type KeyAlgorithm,
} from "../client/index.js";
import { HsmError } from "../errors.js";
import type { Logger } from "../log.js";
import { Counts } from "../metrics/measures.js";
import { Applications, type ApplicationLimits } from "./application.js";
import { Connection } from "./connection.js";
import { allCalls } from "./calls/all.js";
import { ObjectDirectory } from "./object-directory.js";
import type { CallOutcome, DaemonFigures } from "./metrics.js";
import { peerCheck, requirePeers, type PeerCheck } from "./peers.js";

/** Session keys are looked after so often. */
const extendMs = 600_000;

export interface ServerOptions extends ApplicationLimits {
  readonly socketPath: string;
  /** Permission bits of the socket. */
  readonly socketMode: number;
  /** See `peerCheck`. */
  readonly peers: "modes" | readonly string[];
  /** Whether keys that applications generate may sign SHA-1 digests. */
  readonly allowSha1?: boolean;
  /** Whether applications may import private keys. */
  readonly allowImport?: boolean;
  /** The socket as systemd made it: a file descriptor that listens. */
  readonly inherited?: number;
  /** For how long the other clients of a token keep what a program has destroyed; see `keepMsOf`. */
  readonly keepDestroyedDays?: number;
  /** How long close() waits for calls under way. */
  readonly drainMs: number;
  readonly log: Logger;
  /** The client, once there is one. */
  readonly client: () => HsmClient | undefined;
  /** Which keys it makes; default those of this version. */
  readonly algorithms?: readonly KeyAlgorithm[];
}

/**
 * Serves PKCS#11 modules: those whom the permissions of the socket and of its directory let in, and
 * the peer check too.
 */
export class Pkcs11Server {
  readonly #options: ServerOptions;
  readonly #server: Server;
  readonly #applications: Applications;
  readonly #connections = new Set<Connection>();
  readonly #stop = new AbortController();
  readonly #services: ConstructorParameters<typeof Connection>[1];
  readonly #extending: NodeJS.Timeout;
  readonly #calls = new Counts<CallOutcome>();
  #malformed = 0;
  /** It asks for the socket's group, so there is none before the socket. */
  #checkPeer: PeerCheck | undefined;

  constructor(options: ServerOptions) {
    this.#options = options;
    // Every call under way listens to it.
    setMaxListeners(0, this.#stop.signal);
    this.#applications = new Applications(options, options.log);
    this.#services = {
      applications: this.#applications,
      calls: allCalls(this.#applications, new ObjectDirectory(), options),
      client: options.client,
      algorithms: options.algorithms ?? keyAlgorithms.filter(canGenerate),
      allowImport: options.allowImport === true,
      stop: this.#stop.signal,
      log: options.log,
      countMalformed: () => ++this.#malformed,
      countCall: (name, result) => this.#calls.add(`${name} ${result}`),
    };
    this.#extending = setInterval(() => {
      const client = options.client();
      if (client?.unlocked === true) void this.#applications.extendSessionKeys(client);
    }, extendMs).unref();
    this.#server = createServer((socket) => this.#accept(socket));
  }

  /**
   * Listens on the inherited socket, else on its own, in place of a dead predecessor if there was one.
   * @throws HsmError `ERR_UNTRUSTED_FILE`, `ERR_INVALID_CONFIG` when the place is taken.
   */
  async listen(): Promise<void> {
    const { inherited, socketPath, socketMode, peers, log } = this.#options;
    // Before anything listens: a server that listens keeps its process alive.
    requirePeers(peers);
    if (inherited !== undefined) {
      await this.#adopt(inherited);
      log.info({ event: "listening", socket: socketPath, inherited }, "listening");
      return;
    }
    // Others must not be able to put their own socket in the place of ours.
    await requireSafeDirectory(dirname(socketPath), "a socket");
    await removeStale(socketPath);
    await new Promise<void>((resolve, reject) => {
      this.#server.once("error", reject);
      // bind() happens within this call: nobody can connect before chmod says who may.
      const umask = process.umask(0o777);
      this.#server.listen(socketPath, resolve);
      process.umask(umask);
    }).catch((cause: unknown) => {
      throw new HsmError("ERR_INVALID_CONFIG", `cannot listen on ${socketPath}`, { cause });
    });
    // Synchronous, so that no connection is accepted before the check exists.
    this.#checkPeer = peerCheck(peers, socketPath, socketMode);
    chmodSync(socketPath, socketMode);
    log.info({ event: "listening", socket: socketPath }, "listening");
  }

  figures(): DaemonFigures {
    return {
      connections: this.#connections.size,
      programs: this.#applications.connected,
      calls: this.#calls.all,
      malformed: this.#malformed,
    };
  }

  /** Takes no more calls, waits for those under way, and cuts off what takes too long. */
  async close(): Promise<void> {
    clearInterval(this.#extending);
    this.#applications.stop();
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    for (const connection of this.#connections) connection.close();
    const timer = setTimeout(() => {
      this.#stop.abort();
      for (const connection of this.#connections) connection.destroy();
    }, this.#options.drainMs);
    await closed;
    clearTimeout(timer);
    await this.#applications.close();
  }

  /**
   * Path and mode are the service manager's. Modules must be told the same path, or every program
   * waits in vain.
   */
  async #adopt(fd: number): Promise<void> {
    const { socketPath } = this.#options;
    const bound = await pathOfListener(fd);
    if (bound !== socketPath) {
      throw new HsmError(
        "ERR_INVALID_CONFIG",
        `the service manager listens on ${bound ?? "no Unix socket"}, but the configuration specifies ` +
          `${socketPath}: set ListenStream= in the socket unit and "socket" to the same path`,
      );
    }
    // It asks for the socket's group: only now is this the socket.
    this.#checkPeer = peerCheck(this.#options.peers, socketPath);
    await new Promise<void>((resolve, reject) => {
      this.#server.once("error", reject);
      this.#server.listen({ fd }, resolve);
    });
  }

  #accept(socket: Socket): void {
    const peer = this.#checkPeer?.(socket);
    const user = peer && this.#applications.users.admit(peer.uid);
    if (user === undefined) {
      // Not a refusal, which would be final: a module comes again.
      socket.destroy();
      return;
    }
    const connection = new Connection(socket, this.#services, user, peer?.refusal);
    this.#connections.add(connection);
    socket.on("close", () => this.#connections.delete(connection));
  }
}

/** Node tells no address of a server on a descriptor; proc(5) tells it by the socket's inode. */
async function pathOfListener(fd: number): Promise<string | undefined> {
  const link = await readlink(`/proc/self/fd/${fd}`).catch(() => "");
  const inode = /^socket:\[(\d+)\]$/.exec(link)?.[1];
  const table = await readFile("/proc/net/unix", "utf8");
  const rows = table.split("\n").map((line) => line.trim().split(/\s+/));
  // Num, RefCount, Protocol, Flags (this one: it listens), Type, St, Inode, Path
  return rows.find((row) => row[6] === inode && row[3] === "00010000")?.[7];
}

async function removeStale(path: string): Promise<void> {
  const status = await lstat(path).catch(() => undefined);
  if (status === undefined) return;
  if (!status.isSocket()) {
    throw new HsmError("ERR_INVALID_CONFIG", `${path} exists and is not a socket`);
  }
  if (await isAnswered(path)) {
    throw new HsmError("ERR_INVALID_CONFIG", `another daemon listens on ${path}`);
  }
  await unlink(path);
}

export function isAnswered(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = connect(path);
    probe.once("connect", () => {
      probe.destroy();
      resolve(true);
    });
    probe.once("error", () => resolve(false));
  });
}
