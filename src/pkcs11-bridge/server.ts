/** @module The daemon's Unix socket, and the connections on it. */
import { setMaxListeners } from "node:events";
// oxlint-disable-next-line no-restricted-imports -- `listen` applies the rule.
import { chmodSync } from "node:fs";
import { lstat, readFile, readlink } from "node:fs/promises";
import { connect, createServer, type Server, type Socket } from "node:net";
import { dirname } from "node:path";
import { requireSafeDirectory, type HsmClient } from "../client/index.js";
import { HsmError, withDetail } from "../base/errors.js";
import type { Logger } from "../base/log.js";
import { Counts } from "../base/metrics/measures.js";
import { unlink, requireMayWrite } from "../base/process/files.js";
import { pauseInBackground } from "../base/util/waiting.js";
import { Applications, type ApplicationLimits } from "./application.js";
import { Connection } from "./connection.js";
import { allCalls } from "./calls/all.js";
import { ObjectDirectory } from "./object-directory.js";
import type { SavedObjects } from "./saved-objects.js";
import type { CallOutcome, DaemonCounters } from "./metrics.js";
import { peerCheck, requirePeers, type PeerCheck } from "./peers.js";

/** How often the daemon checks whether the leases of session keys need renewal. */
const extendMs = 600_000;
const saveMs = 300_000;
const saveRetryMs = 1000;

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
  /** Whether the identity stays unlocked after the last logout. Knot is logged in only while it signs. */
  readonly stayUnlocked?: boolean;
  /** The file descriptor of a listening socket from systemd. */
  readonly inherited?: number;
  /** How long a token's other clients can still use a key that an application destroyed; see `keepDaysOf`. */
  readonly keepDestroyedDays?: number;
  /** How long close() waits for calls in progress. */
  readonly drainMs: number;
  readonly log: Logger;
  /** Where the tokens' objects are kept for a start without the cluster. */
  readonly savedObjects?: SavedObjects;
  /** The client, once there is one. */
  readonly client: () => HsmClient | undefined;
}

/** Serves the PKCS#11 modules that pass both the socket's file permissions and the peer check. */
export class Pkcs11Server {
  readonly #options: ServerOptions;
  readonly #server: Server;
  readonly #applications: Applications;
  readonly #directory: ObjectDirectory;
  readonly #connections = new Set<Connection>();
  readonly #stop = new AbortController();
  readonly #services: ConstructorParameters<typeof Connection>[1];
  readonly #extending: NodeJS.Timeout;
  readonly #calls = new Counts<CallOutcome>();
  #malformed = 0;
  /** Undefined until the socket exists, because the check needs the socket's group. */
  #checkPeer: PeerCheck | undefined;

  constructor(options: ServerOptions) {
    this.#options = options;
    // Every call in progress adds a listener.
    setMaxListeners(0, this.#stop.signal);
    const { savedObjects, log, stayUnlocked } = options;
    this.#directory = new ObjectDirectory(savedObjects);
    this.#applications = new Applications(options, log, this.#directory, stayUnlocked);
    this.#services = {
      applications: this.#applications,
      calls: allCalls(this.#applications, this.#directory, options),
      client: options.client,
      allowImport: options.allowImport === true,
      isActivated: options.inherited !== undefined,
      stop: this.#stop.signal,
      log,
      countMalformed: () => ++this.#malformed,
      countCall: (name, result) => this.#calls.add(`${name} ${result}`),
    };
    this.#extending = setInterval(() => {
      const client = options.client();
      if (client?.unlocked === true) void this.#applications.extendSessionKeys(client);
    }, extendMs).unref();
    this.#server = createServer({ pauseOnConnect: true }, (socket) => this.#accept(socket));
  }

  /**
   * Listens on the inherited socket, or creates one. Replaces a stale socket file.
   * @throws HsmError `ERR_UNTRUSTED_FILE`; `ERR_INVALID_CONFIG` if the path is in use
   */
  async listen(): Promise<void> {
    const { inherited, socketPath, socketMode, peers, log } = this.#options;
    // Fail before listening: a listening server would keep the process alive.
    requirePeers(peers);
    if (inherited !== undefined) {
      await this.#adopt(inherited);
      log.info({ event: "listening", socket: socketPath, inherited }, "listening");
      return;
    }
    // Other users must not be able to replace the socket.
    await requireSafeDirectory(dirname(socketPath), "a socket");
    requireMayWrite(socketPath);
    await removeStale(socketPath);
    await new Promise<void>((resolve, reject) => {
      this.#server.once("error", reject);
      // listen() binds synchronously. The umask prevents connections until the chmod below.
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

  /** Saves the objects as soon as the client has read them, and then from time to time, in case the file is lost. */
  async keepObjectsSaved(client: HsmClient, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const pauseMs = await this.#directory.save(client).then(
        () => saveMs,
        () => saveRetryMs,
      );
      await pauseInBackground(pauseMs, signal);
    }
  }

  figures(): DaemonCounters {
    return {
      connections: this.#connections.size,
      programs: this.#applications.connected,
      calls: this.#calls.all,
      malformed: this.#malformed,
    };
  }

  /** Stops accepting calls, waits up to `drainMs` for those in progress, and then aborts them. */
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

  /** The service manager sets path and mode. The path must match the configuration, or no module would connect. */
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
    // The check reads the socket's group, so the path had to be verified first.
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
      // Close without a refusal, which would be final, so that the module retries.
      socket.destroy();
      return;
    }
    const connection = new Connection(socket, this.#services, user, peer?.refusal);
    this.#connections.add(connection);
    socket.on("close", () => this.#connections.delete(connection));
  }
}

/** Node reports no address for a server on a descriptor, so look up the socket's inode in proc(5). */
async function pathOfListener(fd: number): Promise<string | undefined> {
  const link = await readlink(`/proc/self/fd/${fd}`).catch(() => "");
  const inode = /^socket:\[(\d+)\]$/.exec(link)?.[1];
  const table = await readFile("/proc/net/unix", "utf8");
  const rows = table.split("\n").map((line) => line.trim().split(/\s+/));
  // Num, RefCount, Protocol, Flags (00010000: listening), Type, St, Inode, Path
  return rows.find((row) => row[6] === inode && row[3] === "00010000")?.[7];
}

async function removeStale(path: string): Promise<void> {
  const status = await lstat(path).catch(() => undefined);
  if (status === undefined) return;
  if (!status.isSocket()) {
    throw new HsmError("ERR_INVALID_CONFIG", `${path} exists and is not a socket`);
  }
  if (await isListening(path)) {
    throw withDetail(new HsmError("ERR_INVALID_CONFIG", `another daemon listens on ${path}`), {
      kind: "already-running",
    });
  }
  await unlink(path);
}

export function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = connect(path);
    probe.once("connect", () => {
      probe.destroy();
      resolve(true);
    });
    probe.once("error", () => resolve(false));
  });
}
