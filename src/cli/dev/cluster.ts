/**
 * A development cluster in one directory: a real nats-server with permissions, n node processes and the PKCS#11
 * daemon. Bringing it up again starts only the processes that are not running.
 *
 * @module
 */
import { readFile, readdir, writeFile } from "node:fs/promises";
import { createConnection } from "node:net";
import { dirname, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { HsmError, reasonOf } from "../../errors.js";
import { readCluster, type Cluster } from "../../identity/cluster.js";
import { writeSecretFile } from "../../identity/secret-file.js";
import { createLogger } from "../../log.js";
import { packageFolder } from "../../package.js";
import { connectNats } from "../../streams/connection.js";
import type { StreamLimits } from "../../streams/settings.js";
import { moduleConfig } from "../../deployment/cluster-files.js";
import { fillDirectory } from "../../deployment/new-directory.js";
import { createWholeCluster } from "../../deployment/whole-cluster.js";
import type { FolderOf } from "../../deployment/cluster-plan.js";
import { keysIn, type KeysFlags } from "../keys-flags.js";
import { asInstalled, findNatsServer } from "../programs.js";
import { provisionCluster } from "../provision.js";
import { freePort } from "./free-port.js";
import { Processes } from "./processes.js";

const programs = join(packageFolder, "dist/programs");
const moduleFile = join(packageFolder, "dist/module/libthsm-pkcs11.so");
const startMs = 20_000;

const folders = {
  nats: "nats",
  node: (name: string) => join("nodes", name),
  client: "client",
  operator: "operator",
  auditor: "auditor",
  provisioner: "provisioner",
};
const folderOf: FolderOf = ({ role, name }) => {
  if (role === "server") return folders.nats;
  return role === "node" ? folders.node(name) : role;
};

/** The size of sun_path on Linux, without the terminating NUL. */
const longestSocketPath = 107;

export interface DevOptions {
  readonly dir: string;
  readonly parties: number;
  readonly threshold: number;
  readonly token: string;
  readonly onStep: (text: string) => void;
  /** Stream capacities, for an audit log that exceeds the defaults. */
  readonly limits?: StreamLimits;
  /** The deletion delay of a new cluster. Default: none. */
  readonly destroyDelayDays?: number;
  /** The section `[keys]` of a new cluster. Default: present, without custodians. */
  readonly keys?: KeysFlags;
  /** The NATS port of a new cluster. Default: a free port. */
  readonly port?: number;
  /** Runs once the files of a new cluster exist, before any process starts. */
  readonly onCreated?: () => Promise<void>;
  /** Whether to start the PKCS#11 daemon. Default: true. */
  readonly daemon?: boolean;
}

/** The environment variables that programs need, which `thsm dev up` prints as `export` lines. */
export type DevEnvironment = Readonly<Record<string, string>>;

/** Creates the cluster's files if necessary, and starts the processes that are not running. */
export async function bringUp(options: DevOptions): Promise<DevEnvironment> {
  const dir = resolve(options.dir);
  const { onStep } = options;
  if (Buffer.byteLength(join(dir, "pkcs11d.sock")) > longestSocketPath) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `the path ${dir} is too long for a Unix socket: choose a directory with a shorter path`,
    );
  }
  if (!(await exists(dir))) {
    onStep(`creating identities and configuration in ${dir}`);
    await create(options, dir);
    await options.onCreated?.();
  }
  const cluster = await readCluster(join(dir, folders.provisioner, "cluster.toml"));
  const processes = new Processes(dir);
  onStep("starting nats-server");
  await startNats(dir, cluster, processes, options.limits);
  onStep(`starting ${cluster.parties.length} nodes`);
  for (const { name } of cluster.parties) await startNode(dir, name, processes);
  await waitForNodes(dir, cluster, processes);
  if (options.daemon !== false) {
    onStep("starting the PKCS#11 daemon");
    await startDaemon(dir, processes);
  }
  return await environmentOf(dir, cluster);
}

/** Stops everything that was started below the directory; keeps its files. */
export async function takeDown(dir: string): Promise<string[]> {
  const processes = new Processes(resolve(dir));
  const names = await processes.known();
  // Stop the daemon first, so that it can still close its sessions, and NATS last.
  const nodes = names.filter((name) => name !== "pkcs11d" && name !== "nats");
  for (const stage of [["pkcs11d"], nodes, ["nats"]]) {
    await Promise.all(stage.map((name) => processes.stop(name)));
  }
  return names;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` when there is no such node */
export async function stopNode(dir: string, name: string): Promise<boolean> {
  await requireNode(dir, name);
  return await new Processes(resolve(dir)).stop(name);
}

/** SIGKILL. @throws HsmError `ERR_INVALID_ARGUMENT` when there is no such node */
export async function killNode(dir: string, name: string): Promise<boolean> {
  await requireNode(dir, name);
  return await new Processes(resolve(dir)).kill(name);
}

/**
 * Does not wait until the node is ready.
 * @throws HsmError `ERR_INVALID_ARGUMENT` when there is no such node
 */
export async function startOneNode(dir: string, name: string): Promise<void> {
  await requireNode(dir, name);
  await startNode(resolve(dir), name, new Processes(resolve(dir)));
}

/**
 * Resolves at the node's first heartbeat. Resolves at once if NATS is not running, because the node waits for
 * it.
 * @throws HsmError the error with which the node exited, or else `ERR_INVALID_CONFIG` with the end of its log
 */
export async function waitForNode(dir: string, name: string): Promise<void> {
  const processes = new Processes(resolve(dir));
  if ((await processes.find("nats")) === undefined) return;
  const cluster = await readCluster(join(dir, folders.provisioner, "cluster.toml"));
  await waitForNodes(resolve(dir), cluster, processes, [{ name }]);
}

/** Returns the path of a development cluster's auditor.toml. */
export function auditorConfigOf(dir: string): string {
  return join(resolve(dir), folders.auditor, "auditor.toml");
}

/** Starts the cluster's nats-server unless it is running. Returns whether it was started. */
export async function startNats(
  dir: string,
  cluster: Cluster,
  processes: Processes,
  limits?: StreamLimits,
): Promise<boolean> {
  if ((await processes.find("nats")) !== undefined) return false;
  await processes.start({
    name: "nats",
    command: findNatsServer(),
    args: ["-c", join(dir, folders.nats, "server.conf")],
    // The same setting as in docs/install.md.
    env: { GOGC: "50", ...process.env },
  });
  const { hostname, port } = new URL(cluster.servers[0] ?? "");
  await waitFor("nats-server", processes, "nats", () =>
    accepts({ host: hostname, port: Number(port) }),
  );
  const configFile = join(dir, folders.provisioner, "provisioner.toml");
  await provisionCluster({ configFile, ...(limits === undefined ? {} : { limits }) });
  return true;
}

async function startNode(dir: string, name: string, processes: Processes): Promise<void> {
  await processes.start({
    name,
    command: process.execPath,
    args: [
      ...asInstalled(join(programs, "thsm-node.js")),
      "--config",
      join(dir, folders.node(name), "node.toml"),
    ],
  });
}

/** Waits for a heartbeat from each node. */
async function waitForNodes(
  dir: string,
  cluster: Cluster,
  processes: Processes,
  nodes: readonly { readonly name: string }[] = cluster.parties,
): Promise<void> {
  const connection = await connectNats({
    servers: cluster.servers,
    name: "auditor",
    loginFile: join(dir, folders.auditor, "login.nk"),
    log: createLogger("thsm", "error"),
    timeoutMs: 5000,
  });
  const alive = new Set<string>();
  try {
    connection.subscribe("thsm.v1.beat.*", {
      callback: (_error, received) => {
        alive.add(received.subject.split(".").at(-1) ?? "");
      },
    });
    for (const { name } of nodes) {
      await waitFor(`node ${name}`, processes, name, () => Promise.resolve(alive.has(name)));
    }
  } finally {
    await connection.close();
  }
}

/** Starts the daemon unless it is running, and waits until it listens. */
export async function startDaemon(
  dir: string,
  processes: Processes = new Processes(resolve(dir)),
): Promise<void> {
  const config = join(dir, folders.client, "pkcs11d.toml");
  await processes.start({
    name: "pkcs11d",
    command: process.execPath,
    args: [...asInstalled(join(programs, "thsm-pkcs11d.js")), "--config", config],
  });
  const path = join(dir, "pkcs11d.sock");
  await waitFor("the PKCS#11 daemon", processes, "pkcs11d", () => accepts({ path }));
}

async function create(options: DevOptions, dir: string): Promise<void> {
  const { parties, threshold, token, limits, destroyDelayDays = 0 } = options;
  const port = options.port ?? (await freePort());
  const socket = join(dir, "pkcs11d.sock");
  await fillDirectory(dir, async () => {
    const { pin, recoveryCode } = await createWholeCluster({
      dir,
      folderOf,
      name: "dev",
      parties,
      threshold,
      ...(await keysIn(options.keys ?? {})),
      token,
      hosts: ["127.0.0.1"],
      port,
      natsDir: join(dir, folders.nats),
      natsStoreDir: join(dir, folders.nats, "store"),
      ...(limits === undefined ? {} : { natsBytes: sumOf(limits) }),
      memberDir: (part) => join(dir, folderOf(part)),
      dataDir: "data",
      ...(destroyDelayDays === 0 ? {} : { destroyDelayDays }),
      socket,
      pinSource: "pin",
      tls: false,
    });
    await writeSecretFile(join(dir, folders.client, "pin"), `${pin}\n`);
    await writeSecretFile(join(dir, folders.client, "recovery-code"), `${recoveryCode}\n`);
    await writeFile(join(dir, "pkcs11.conf"), moduleConfig(socket, token), { mode: 0o644 });
  });
}

function sumOf(limits: StreamLimits): number {
  return Object.values(limits).reduce((sum: number, one: number) => sum + one, 0);
}

async function environmentOf(dir: string, cluster: Cluster): Promise<DevEnvironment> {
  return {
    THSM_DIR: dir,
    THSM_CONFIG: join(dir, folders.client, "client.toml"),
    THSM_AUDITOR_CONFIG: join(dir, folders.auditor, "auditor.toml"),
    THSM_OPERATOR_CONFIG: join(dir, folders.operator, "operator.toml"),
    THSM_PKCS11_CONF: join(dir, "pkcs11.conf"),
    THSM_PKCS11_MODULE: moduleFile,
    THSM_PIN: (await readFile(join(dir, folders.client, "pin"), "utf8")).trim(),
    NATS_URL: cluster.servers[0] ?? "",
    NATS_NKEY: join(dir, folders.auditor, "login.nk"),
    NATS_CONTEXT: join(dir, folders.auditor, "nats-context.json"),
  };
}

async function waitFor(
  what: string,
  processes: Processes,
  name: string,
  isReady: () => Promise<boolean>,
): Promise<void> {
  const deadline = Date.now() + startMs;
  while (!(await isReady())) {
    const isRunning = (await processes.find(name)) !== undefined;
    if (!isRunning || Date.now() > deadline) throw await processes.notStarted(name, what);
    await sleep(30);
  }
}

function accepts(where: { host: string; port: number } | { path: string }): Promise<boolean> {
  return new Promise((resolvePromise) => {
    const socket = createConnection(where);
    socket.once("connect", () => {
      socket.destroy();
      resolvePromise(true);
    });
    socket.once("error", () => resolvePromise(false));
  });
}

async function exists(dir: string): Promise<boolean> {
  const entries: string[] = await readdir(dir).catch(() => []);
  if (entries.length === 0) return false;
  if (!entries.includes(folders.provisioner)) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${dir} contains other files: specify a new or empty directory, or that of a development cluster`,
    );
  }
  return true;
}

async function requireNode(dir: string, name: string): Promise<void> {
  const file = join(resolve(dir), folders.provisioner, "cluster.toml");
  try {
    const cluster = await readCluster(file);
    if (cluster.find("node", name) !== undefined) return;
    const names = cluster.parties.map((node) => node.name).join(", ");
    throw new HsmError("ERR_INVALID_ARGUMENT", `there is no node ${name}; the nodes are ${names}`);
  } catch (cause) {
    if (cause instanceof HsmError && cause.code === "ERR_INVALID_ARGUMENT") throw cause;
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${dirname(file)} is not part of a development cluster (${reasonOf(cause)})`,
      { cause },
    );
  }
}
