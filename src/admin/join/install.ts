/** @module Writes a host's files. cluster.toml marks a member as installed, so it comes after the others, and each write is atomic. */
import { existsSync } from "node:fs";
import { statfs } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { agentFiles, readAgentConfig } from "../../deployment/agent-config.js";
import { installAgent } from "../../deployment/agent-files.js";
import { bundleName, formatBundle, serversIn, type Bundle } from "../../deployment/bundle.js";
import { moduleConfig, writeConfigs } from "../../deployment/cluster-files.js";
import { productionPaths, type ClusterPlan } from "../../deployment/cluster-plan.js";
import { hostOf, writeNatsContexts } from "../../deployment/nats-files.js";
import { clusterFileOf, writeClusterToml } from "../../deployment/roster-toml.js";
import { HsmError, reasonOf } from "../../base/errors.js";
import { Cluster } from "../../identity/cluster.js";
import type { Roster } from "../../identity/roster.js";
import { productionDelayDays } from "../../identity/roster-change.js";
import { storeRosters } from "../../identity/roster-files.js";
import {
  eraseOrphanedDrafts,
  readIfPresent,
  writeFileDurably,
} from "../../identity/secret-file.js";
import { parseToml, readText } from "../../identity/settings-file.js";
import { newestOf } from "../roster/proposal.js";
import { printMessage, printWarning } from "../../base/process/terminal.js";
import { followRosters } from "../../streams/members/member.js";
import { fittedStorage } from "../../deployment/key-storage.js";
import { layouts } from "../../deployment/layouts.js";
import { rm } from "../../base/process/files.js";
import { Conversion, fetchSealingKey, readNodeConfig } from "../../node/index.js";
import { moveIdentity } from "../seal/move-identity.js";
import type { Host } from "./host.js";
import type { Review } from "./review.js";
import { setValue } from "./set-value.js";
import {
  commonSettings,
  differingServers,
  settingFlags,
  withDefaults,
} from "../../deployment/server-settings.js";
import { poll } from "../../base/util/waiting.js";

interface InstallOptions {
  readonly state?: string | undefined;
  readonly settings?: boolean;
  /** The caller must restart the server, which cannot reload this setting. */
  readonly startsSyncing?: boolean;
  /** For a development cluster: the daemon's socket, and settings that replace those of a new client.toml and pkcs11d.toml. */
  readonly unpackaged?: {
    readonly socket: string;
    readonly client: object;
    readonly daemon: object;
  };
  /** In minutes. */
  readonly wait: number;
}

const pollMs = 1000;

/** Returns the host's newest roster. @throws HsmError `ERR_DEADLINE`, `ERR_CONFLICT`, `ERR_INVALID_CONFIG` */
export async function install(
  host: Host,
  bundle: Bundle,
  review: Review,
  options: InstallOptions,
): Promise<Roster> {
  const { dir, role, secrets = dir } = host;
  for (const one of new Set([dir, secrets])) await eraseOrphanedDrafts(one);
  // The first copy is written last, so it shows that an installation was complete.
  const copy = join(dir, bundleName);
  const wasInstalled = existsSync(copy);
  const keepCopy = (): Promise<void> => writeFileDurably(copy, formatBundle(bundle.file), 0o644);
  // thsm cluster rebuild relies on the copy, so only a confirmed bundle replaces it. That comes first, because a
  // repeated command may find nothing left to confirm.
  if (wasInstalled && review.lines.length > 0) await keepCopy();
  for (const [path, pem] of review.certificates.files) await writeFileDurably(path, pem, 0o644);
  const rosters = await admitted(host, review, options.wait);
  const newest = newestOf(rosters);
  const lost = (role === "server" ? ["cluster.toml", agentFiles.config] : ["cluster.toml"])
    .map((file) => join(dir, file))
    .filter((path) => !existsSync(path));
  if (role !== "server") lost.push(...(await writeSettings(host, bundle, review, newest, options)));
  // A restart of the original server would only delay its copy of the streams.
  const isCopying = role === "server" && bundle.file.nats.isGrowing === true;
  if (
    !isCopying &&
    review.local.servers.toSorted().join() !== bundle.cluster.servers.toSorted().join()
  )
    printWarning(
      `${host.name} keeps the NATS addresses ${review.local.servers.join(", ")}, but the bundle has others. To use them, repeat this command with --settings`,
    );
  // The doctor reports a service that is older than its cluster.toml.
  if (review.needsRestart || role === "server") await writeClusterToml(dir, review.local, rosters);
  else storeRosters({ rosters }, join(dir, "cluster.toml"));
  if (role === "server") await installServer(host, bundle, options);
  if (wasInstalled || (!review.isFresh && role !== "server"))
    for (const path of lost) printWarning(await rewrittenText(path));
  if (!wasInstalled) await keepCopy();
  return newest;
}

/** A new host can log in only once the agents have applied its roster. */
async function admitted(
  { dir, name, secrets = dir }: Host,
  { admission, local, rosters }: Review,
  minutes: number,
): Promise<readonly Roster[]> {
  if (admission === undefined || rosters.includes(admission)) return rosters;
  printMessage(`waiting until the nodes have approved roster ${admission.version}`);
  const cluster = new Cluster(clusterFileOf(local, rosters), dir);
  const tls =
    local.tlsCa === undefined
      ? {}
      : { tlsCert: join(dir, "cert.pem"), tlsKey: join(secrets, "key.pem") };
  const login = { name, loginFile: join(secrets, "login.nk"), ...tls };
  const reason = await poll(
    () => followRosters(cluster, login).then(() => "it is not on THSM_KEY", reasonOf),
    () => cluster.rosters.length > rosters.length,
    { everyMs: pollMs, limitMs: minutes * 60_000 },
  );
  const next = cluster.rosters[rosters.length];
  if (next?.hash === admission.hash) return cluster.rosters;
  if (next !== undefined)
    throw new HsmError(
      "ERR_CONFLICT",
      `the nodes have approved another roster ${next.version}: ask for a new bundle`,
    );
  throw new HsmError(
    "ERR_DEADLINE",
    `roster ${admission.version} is not approved yet, or NATS cannot be reached (${reason}). Repeat this command to wait again`,
  );
}

/** For each file, the settings whose loss matters most. */
const localSettings: Readonly<Record<string, readonly string[]>> = {
  "node.toml": ["dataDir", "destroyDelayDays"],
  "client.toml": ["threshold", "custodians", "backupDirectory", "pinAttemptsMax", "pinSource"],
  "pkcs11d.toml": ["peers", "keepDestroyedDays", "refreshDays", "stayUnlocked"],
  "auditor.toml": ["archive", "backupDirectory", "confirmJournals"],
  "agent.toml": ["blocked", "retention", "whenFull", "syncAlways", "storage"],
};

async function rewrittenText(path: string): Promise<string> {
  const start = `wrote a new ${path}, because the file was missing. Any local settings of the lost file are gone`;
  const file = basename(path);
  if (file === "pkcs11.conf")
    return `${start}. Check the order of its tokens, which determines their slots`;
  if (file === "cluster.toml")
    return `${start}. If [keys] or the NATS addresses have changed since this host first joined, run thsm join --settings with a current bundle`;
  const values = parseToml(await readText(path));
  const shown = (localSettings[file] ?? []).map((name) =>
    name in values ? `${name} = ${JSON.stringify(values[name])}` : `${name} (not set)`,
  );
  return shown.length === 0 ? start : `${start}. Check these in particular: ${shown.join(", ")}`;
}

/** Returns the paths of the files that were missing. */
async function writeSettings(
  host: Host,
  { file }: Bundle,
  { local, settings, isFresh }: Review,
  roster: Roster,
  options: InstallOptions,
): Promise<string[]> {
  const { dir, role } = host;
  const { state = layouts[role].state, unpackaged } = options;
  const config = join(dir, `${role}.toml`);
  const threshold = local.keys === undefined ? settings.threshold : undefined;
  const plan: ClusterPlan = {
    ...productionPaths,
    dir,
    folderOf: () => ".",
    memberDir: () => dir,
    name: local.name,
    servers: local.servers,
    port: file.nats.port,
    tokens: roster.tokens,
    tls: local.tlsCa !== undefined,
    socket: unpackaged?.socket ?? productionPaths.socket,
    dataDir: state,
    pinAttemptsFile: join(state, "pin.attempts"),
    destroyDelayDays: settings.destroyDelayDays,
    ...(threshold && { threshold }),
    ...(file.metrics && { metrics: file.metrics }),
  };
  const parts = [{ ...host, version: 1 } as const];
  if (!existsSync(config)) await writeNatsContexts(plan, [], parts);
  const more = {
    "node.toml": {
      destroyDelayDays: plan.destroyDelayDays,
      ...pathsOfSecrets(host, plan),
    },
    "client.toml": { automaticBackups: true, ...unpackaged?.client },
    "pkcs11d.toml": { stayUnlocked: true, ...unpackaged?.daemon },
  };
  const written = await writeConfigs(plan, parts, more);
  // An older node that has only lost cluster.toml keeps its files where they are.
  if (isFresh && !existsSync(join(dir, bundleName))) await storeIdentity(host, config);
  if (!written.includes(config) && (isFresh || options.settings === true)) {
    const [name, value] =
      role === "node" ? ["destroyDelayDays", settings.destroyDelayDays] : ["threshold", threshold];
    const own = Number(
      parseToml(await readText(config))[name] ?? (role === "node" ? productionDelayDays : 0),
    );
    // The loss of cluster.toml is no reason to lower a setting of another file.
    const isKept = options.settings !== true && own >= (value ?? 0);
    if ((role === "node" || role === "client") && !isKept) await setValue(config, name, value);
  }
  if (role === "auditor" && !("archive" in parseToml(await readText(config))))
    await setValue(config, "archive", state);
  if (role !== "client") return written;
  const tokens = roster.tokensOf(host.name).map(({ name }) => name);
  return [...written, ...(await addTokens(plan, tokens))];
}

function pathsOfSecrets({ secrets }: Host, { tls }: ClusterPlan): object {
  if (secrets === undefined) return {};
  const identityFile = join(secrets, "identity.json");
  const isEnrolled = existsSync(identityFile);
  return {
    identityFile: isEnrolled ? identityFile : undefined,
    loginFile: join(secrets, "login.nk"),
    ...(tls && { tlsKey: join(secrets, "key.pem") }),
    // A node that has lost node.toml keeps its data directory.
    ...(!isEnrolled && { dataDir: secrets }),
  };
}

/** `thsm enroll` has left the node's identity key as a plain file outside its configuration directory. */
async function storeIdentity({ secrets, identity = "" }: Host, config: string): Promise<void> {
  if (secrets === undefined || !existsSync(join(secrets, "identity.json"))) return;
  const { dataDir } = await readNodeConfig(config);
  if (existsSync(join(dataDir, "journal"))) return;
  const conversion = await Conversion.create(dataDir);
  try {
    await conversion.unlock({ fetch: fetchSealingKey });
    await moveIdentity(config, conversion, identity, secrets);
  } finally {
    conversion.erase();
  }
}

/** Only appends, because the order of the tokens determines their PKCS#11 slots. Returns the path if the file is new. */
async function addTokens(
  { dir, socket }: ClusterPlan,
  tokens: readonly string[],
): Promise<string[]> {
  const path = join(dir, "pkcs11.conf");
  const held = (await readIfPresent(path))?.toString("utf8");
  const text = held ?? moduleConfig(socket);
  const lines = tokens
    .filter((token) => !new RegExp(`^[\\s#]*token\\s*=\\s*${token}\\s*$`, "m").test(text))
    .map((token) => `token = ${token}\n`);
  if (lines.length === 0) return [];
  await writeFileDurably(path, `${text.trimEnd()}\n${lines.join("")}`, 0o644);
  return held === undefined ? [path] : [];
}

/** The server's unit creates the directory later. */
function freeBytes(path: string): Promise<number> {
  return statfs(path).then(
    ({ bavail, bsize }) => bavail * bsize,
    () => (path === dirname(path) ? Infinity : freeBytes(dirname(path))),
  );
}

async function installServer(
  { dir, name }: Host,
  { file, cluster }: Bundle,
  { state, startsSyncing = false }: InstallOptions,
): Promise<void> {
  const servers = serversIn(file);
  const config = join(dir, agentFiles.config);
  const held = existsSync(config) ? await readAgentConfig(config) : undefined;
  const conf = (await readIfPresent(join(dir, agentFiles.serverConf)))?.toString("utf8") ?? "";
  const { listen, monitorPort, syncAlways } = held ?? file.nats;
  const { port, provisioner } = file.nats;
  const kept = held ? [Object.assign(withDefaults(held), { server: name })] : [];
  for (const text of differingServers(kept, withDefaults(file.nats), "the bundle"))
    printMessage(`note: ${text}`);
  const storeDir = state ?? /^\s*store_dir: "(.+)"/m.exec(conf)?.[1] ?? layouts.server.state;
  // A later server must hold the streams that exist.
  const free = file.isNew && !held && conf === "" ? await freeBytes(storeDir) : Infinity;
  const storage = fittedStorage(file.nats, free);
  if (storage !== file.nats.storage)
    printMessage(
      `note: the disk of ${storeDir} limits the streams, so run on the workstation: thsm cluster change ${settingFlags({ storage })}`,
    );
  const host = servers.find((one) => one.name === name)?.hosts?.[0] ?? "";
  try {
    await installAgent(dir, {
      name,
      host,
      hosts: servers.map(hostOf),
      // A server that has moved cannot listen on its former address.
      listen: held !== undefined && listen === held.host && host !== held.host ? "host" : listen,
      port,
      monitorPort,
      // If agent.toml is lost, only server.conf shows that the server has synced.
      syncAlways: syncAlways || startsSyncing || (!held && /^\s*sync_interval: always/m.test(conf)),
      ...commonSettings(file.nats, { storage }),
      provisioner,
      tls: file.authorities.length > 0,
      storeDir,
      isNew: file.isNew,
      isGrowing: file.nats.isGrowing,
      newLogins: cluster.members.flatMap(({ role, login }) =>
        role === "operator" && file.parts.every((one) => one.login !== login) ? login : [],
      ),
    });
  } catch (error) {
    // A refused bundle must not determine this server's cluster.
    if (!existsSync(config) && !existsSync(join(dir, bundleName)))
      await rm(join(dir, agentFiles.cluster));
    throw error;
  }
}
