/**
 * A development cluster in one directory: a real nats-server with its agent, n nodes, an archiving auditor and
 * the PKCS#11 daemon. Bringing it up again starts only the processes that are not running.
 *
 * @module
 */
import { once } from "node:events";
import { existsSync } from "node:fs";
import { readFile, readdir } from "node:fs/promises";
import { createConnection, type NetConnectOpts } from "node:net";
import { join, resolve } from "node:path";
import { agentFiles } from "../../deployment/agent-config.js";
import { readAgentState } from "../../deployment/agent-state.js";
import { defaultMaxBytes } from "../../deployment/nats-config.js";
import { HsmError, reasonOf } from "../../base/errors.js";
import { type Cluster, type Member, readCluster } from "../../identity/cluster.js";
import { mayLogIn } from "../../identity/membership.js";
import { memberName } from "../../identity/names.js";
import { createLogger } from "../../base/log.js";
import { packageFolder } from "../../base/package.js";
import { connectNats } from "../../streams/connection/connection.js";
import { limitsFor, type StreamLimits } from "../../streams/layout/settings.js";
import { mkdir } from "../../base/process/files.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { pollUntil } from "../../base/util/waiting.js";
import { asInstalled, findNatsServer } from "./programs.js";
import { provisionCluster, provisionerConfigOf } from "../cluster/provision.js";
import { addRoster, createFiles, lacksRoster, type NewCluster } from "./files.js";
import { currentMembers, folders, socketName } from "./layout.js";
import { Processes } from "./processes.js";

const programs = join(packageFolder, "dist/programs");
const moduleFile = join(packageFolder, "dist/module/libthsm-pkcs11.so");
const startMs = 60_000;
/** Less often than thsm-archive.timer, because a development cluster is mostly idle. */
const archiveSeconds = "3600";

/** The size of sun_path on Linux, without the terminating NUL. */
const longestSocketPath = 107;

export interface DevOptions extends NewCluster {
  readonly dir: string;
  readonly onStep: (text: string) => void;
  /** Runs once the files of a new cluster exist, before any process starts. */
  readonly onCreated?: () => Promise<void>;
  /** Whether to start the PKCS#11 daemon. Default: true. */
  readonly daemon?: boolean;
  /** Whether to start the agent, and the auditor whose receipts it stores. Default: true. */
  readonly agent?: boolean;
}

/** The environment variables that programs need, which `thsm dev up` prints as `export` lines. */
export type DevEnvironment = Readonly<Record<string, string>>;

/** Creates the cluster's files if necessary, and starts the processes that are not running. */
export async function bringUp(options: DevOptions): Promise<DevEnvironment> {
  const dir = resolve(options.dir);
  const { onStep } = options;
  if (Buffer.byteLength(join(dir, socketName)) > longestSocketPath) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `the path ${dir} is too long for a Unix socket: choose a directory with a shorter path`,
    );
  }
  const isNew = !(await exists(dir));
  if (isNew) {
    onStep(`creating identities and configuration in ${dir}`);
    await createFiles(dir, options);
    await options.onCreated?.();
  } else if (await lacksRoster(dir)) {
    onStep(`stopping the cluster in ${dir}, and giving it a roster`);
    await takeDown(dir);
    await addRoster(dir);
  }
  const cluster = await currentMembers(dir);
  const hasAgent = options.agent !== false;
  const processes = new Processes(dir);
  onStep(hasAgent ? "starting nats-server and its agent" : "starting nats-server");
  // The agent would raise the streams to these limits anyway.
  const { limits = isNew && hasAgent ? limitsFor(defaultMaxBytes) : undefined } = options;
  await startNats(dir, cluster, processes, limits);
  if (hasAgent) await startAgent(dir, processes);
  const nodes = nodesToStart(dir, cluster, onStep);
  onStep(`starting ${nodes.length} nodes`);
  for (const { name } of nodes) await startNode(dir, name, processes);
  await waitForNodes(dir, cluster, processes, nodes);
  if (hasAgent) await startArchive(dir, processes, onStep);
  if (options.daemon !== false) {
    onStep("starting the PKCS#11 daemon");
    await startDaemon(dir, processes);
  }
  return await environmentOf(dir, cluster);
}

/** As `bringUp`, but leaves no process behind if it fails. */
export async function bringUpOrNothing(options: DevOptions): Promise<DevEnvironment> {
  try {
    return await bringUp(options);
  } catch (error) {
    // The cause of the failed start matters more than a process that does not exit.
    await takeDown(options.dir).catch(() => undefined);
    throw error;
  }
}

/**
 * Stops everything that was started below the directory; keeps its files.
 * @throws HsmError `ERR_DEADLINE` if a process does not exit. The others are stopped first.
 */
export async function takeDown(
  dir: string,
  processes: Processes = new Processes(dir),
): Promise<string[]> {
  const names = await processes.known();
  // The daemon must still close its sessions, and the agent may have to finish a trim.
  const others = names.filter((name) => name !== "pkcs11d" && name !== "nats");
  const stops: Promise<boolean>[] = [];
  for (const stage of [["pkcs11d"], others, ["nats"]]) {
    stops.push(...stage.map((name) => processes.stop(name)));
    await Promise.allSettled(stops);
  }
  await Promise.all(stops);
  return names;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` when there is no such node */
export async function stopNode(dir: string, name: string): Promise<boolean> {
  await requireNode(dir, name);
  return await new Processes(dir).stop(name);
}

/** SIGKILL. @throws HsmError `ERR_INVALID_ARGUMENT` when there is no such node */
export async function killNode(dir: string, name: string): Promise<boolean> {
  await requireNode(dir, name);
  return await new Processes(dir).kill(name);
}

/**
 * Does not wait until the node is ready.
 * @throws HsmError `ERR_INVALID_ARGUMENT` when there is no such node
 */
export async function startOneNode(dir: string, name: string): Promise<void> {
  await requireNode(dir, name);
  await startNode(resolve(dir), name, new Processes(dir));
}

/**
 * Resolves at the node's first heartbeat. Resolves at once if NATS is not running, because the node waits for
 * it.
 * @throws HsmError the error with which the node exited, or else `ERR_INVALID_CONFIG` with the end of its log
 */
export async function waitForNode(dir: string, name: string): Promise<void> {
  const processes = new Processes(dir);
  if ((await processes.find("nats")) === undefined) return;
  const cluster = await currentMembers(dir);
  await waitForNodes(resolve(dir), cluster, processes, [{ name }]);
}

/** Returns the path of a development cluster's auditor.toml. */
export function auditorConfigOf(dir: string): string {
  return join(resolve(dir), folders.auditor, "auditor.toml");
}

/** Starts NATS for a command on a stopped cluster. If it did start NATS, returns a function that stops it. */
export async function ensureNats(
  dir: string,
  configFile: string,
): Promise<(() => Promise<unknown>) | undefined> {
  const processes = new Processes(dir);
  const cluster = await readCluster(resolve(configFile, "../cluster.toml"));
  const isStarted = await startNats(resolve(dir), cluster, processes);
  return isStarted ? () => processes.stop("nats") : undefined;
}

/** Starts the cluster's nats-server unless it is running. Returns whether it was started. */
export async function startNats(
  dir: string,
  cluster: Cluster,
  processes: Processes,
  limits?: StreamLimits,
): Promise<boolean> {
  if ((await processes.find("nats")) !== undefined) return false;
  // The server writes its pid file there before it creates the store.
  await mkdir(join(dir, folders.nats, "store"), { recursive: true, mode: 0o700 });
  await processes.start({
    name: "nats",
    command: findNatsServer(),
    args: ["-c", join(dir, folders.nats, "server.conf")],
    // The same setting as in docs/install/install.md.
    env: { GOGC: "50", ...process.env },
  });
  const { hostname, port } = new URL(cluster.servers[0] ?? "");
  await waitFor("nats-server", processes, "nats", () =>
    accepts({ host: hostname, port: Number(port) }),
  );
  const configFile = provisionerConfigOf(dir);
  // JetStream does not answer while the agent reloads the server.
  await provisionCluster({
    configFile,
    waitMs: startMs,
    ...omitUndefined({ limits }),
  });
  return true;
}

async function startProgram(
  processes: Processes,
  name: string,
  [program, ...args]: readonly string[],
  env: NodeJS.ProcessEnv = process.env,
): Promise<void> {
  const file = join(programs, `${program}.js`);
  await processes.start({
    name,
    command: process.execPath,
    args: [...asInstalled(file), ...args],
    env,
  });
}

function startAgent(dir: string, processes: Processes): Promise<void> {
  const config = join(dir, folders.nats, agentFiles.config);
  const env = { ...process.env, THSM_NATS_SERVER: findNatsServer() };
  return startProgram(processes, "agent", ["thsm-agent", "--config", config], env);
}

/** Waits for the agent, and for the first run, so that a script finds the archive unlocked and the streams at rest. */
async function startArchive(
  dir: string,
  processes: Processes,
  onStep: DevOptions["onStep"],
): Promise<void> {
  await waitFor("the agent", processes, "agent", async () =>
    Boolean((await readAgentState(join(dir, folders.nats)))?.roster),
  );
  if ((await processes.find("archive")) !== undefined) return;
  onStep("starting the archiving auditor");
  const log = (): Promise<string> => readFile(processes.logFile("archive"), "utf8").catch(() => "");
  const { length } = await log();
  const flags = ["--as", auditorConfigOf(dir), "--every", archiveSeconds, "--jobs", "1"];
  await startProgram(processes, "archive", ["thsm", "--json", "audit", "archive", ...flags]);
  // A long history takes minutes, and signing does not depend on the result.
  const hasArchived = async (): Promise<boolean> => (await log()).includes('"outcome"', length);
  if (await becomesReady(processes, "archive", hasArchived)) return;
  onStep(`warning: the auditor has not finished archiving: see ${processes.logFile("archive")}`);
}

/** A replaced node that keeps its login must run, so that it can hand over and erase its shares. */
function nodesToStart(dir: string, { nodes }: Cluster, onStep: DevOptions["onStep"]): Member[] {
  return nodes.filter((node) => {
    if (!mayLogIn(node, Date.now())) return false;
    const folder = join(dir, folders.node(node.name));
    if (existsSync(join(folder, node.retired ? "data" : "node.toml"))) return true;
    if (!node.retired)
      onStep(`warning: node ${node.name} stays down, because it has not joined in ${folder}`);
    return false;
  });
}

function startNode(dir: string, name: string, processes: Processes): Promise<void> {
  const config = join(dir, folders.node(name), "node.toml");
  return startProgram(processes, name, ["thsm-node", "--config", config]);
}

/** Waits for a heartbeat from each node. */
async function waitForNodes(
  dir: string,
  cluster: Cluster,
  processes: Processes,
  nodes: readonly { readonly name: string }[],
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
  processes: Processes = new Processes(dir),
): Promise<void> {
  const config = join(dir, folders.client, "pkcs11d.toml");
  // thsm join writes this setting to the file. Here scripts add it themselves, and TOML allows no second line.
  await startProgram(processes, "pkcs11d", ["thsm-pkcs11d", "--config", config, "--stay-unlocked"]);
  const path = join(dir, socketName);
  await waitFor("the PKCS#11 daemon", processes, "pkcs11d", () => accepts({ path }));
}

async function environmentOf(dir: string, cluster: Cluster): Promise<DevEnvironment> {
  return {
    THSM_DIR: dir,
    THSM_CONFIG: join(dir, folders.client, "client.toml"),
    THSM_AUDITOR_CONFIG: auditorConfigOf(dir),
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
  if (!(await becomesReady(processes, name, isReady))) throw await processes.notStarted(name, what);
}

/** Returns false if the process exits or takes too long. */
async function becomesReady(
  processes: Processes,
  name: string,
  isReady: () => Promise<boolean>,
): Promise<boolean> {
  const hasExited = async (): Promise<boolean> => (await processes.find(name)) === undefined;
  let ready = false;
  await pollUntil(
    async () => {
      ready = await isReady();
      return ready || (await hasExited());
    },
    { everyMs: 30, limitMs: startMs },
  );
  return ready;
}

async function accepts(where: NetConnectOpts): Promise<boolean> {
  const socket = createConnection(where);
  return await once(socket, "connect")
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy());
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
  const cluster = await currentMembers(resolve(dir)).catch((cause: unknown) => {
    const text = `${resolve(dir)} is not a development cluster (${reasonOf(cause)})`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text, { cause });
  });
  // A node can finish `thsm join` before the agent has stored the roster that adds it.
  const hasJoined = memberName.test(name) && existsSync(join(dir, folders.node(name), "node.toml"));
  if (hasJoined || cluster.find("node", name) !== undefined) return;
  const names = cluster.parties.map((node) => node.name).join(", ");
  throw new HsmError("ERR_INVALID_ARGUMENT", `there is no node ${name}; the nodes are ${names}`);
}
