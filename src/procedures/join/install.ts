/** @module Writes a host's files. cluster.toml marks a member as installed, so it comes after the others, and each write is atomic. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { agentFiles, readAgentConfig } from "../../deployment/agent-config.js";
import { installAgent } from "../../deployment/agent-files.js";
import { bundleName, formatBundle, serversIn, type Bundle } from "../../deployment/bundle.js";
import { moduleConfig, writeConfigs } from "../../deployment/cluster-files.js";
import { productionPaths, type ClusterPlan } from "../../deployment/cluster-plan.js";
import { writeNatsContexts } from "../../deployment/nats-files.js";
import { clusterFileOf, writeClusterToml } from "../../deployment/roster-toml.js";
import { HsmError, reasonOf } from "../../errors.js";
import { Cluster } from "../../identity/cluster.js";
import type { Roster } from "../../identity/roster.js";
import { readIfPresent, writeFileDurably } from "../../identity/secret-file.js";
import { parseToml, readText } from "../../identity/settings-file.js";
import { newestOf } from "../roster/proposal.js";
import { printMessage, printWarning } from "../../process/terminal.js";
import { followRosters } from "../../members/member.js";
import { layouts } from "../../deployment/layouts.js";
import { rm } from "../../process/files.js";
import type { Host } from "./host.js";
import type { Review } from "./review.js";

export interface InstallOptions {
  readonly state?: string | undefined;
  readonly settings?: boolean;
  /** The caller must restart the server, which cannot reload this setting. */
  readonly startsSyncing?: boolean;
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
  const { dir, role } = host;
  for (const [path, pem] of review.certificates.files) await writeFileDurably(path, pem, 0o644);
  const rosters = await admitted(host, review, options.wait);
  const newest = newestOf(rosters);
  if (role !== "server") await writeSettings(host, bundle, review, newest, options);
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
  if (role === "server") await installServer(host, bundle, options);
  // thsm cluster rebuild relies on this copy, so a bundle that nobody has confirmed must not replace it.
  const copy = join(dir, bundleName);
  if (review.lines.length > 0 || !existsSync(copy))
    await writeFileDurably(copy, formatBundle(bundle.file), 0o644);
  return newest;
}

/** A new host can log in only once the agents have applied its roster. */
async function admitted(
  { dir, name }: Host,
  { admission, local, rosters }: Review,
  minutes: number,
): Promise<readonly Roster[]> {
  if (admission === undefined || rosters.includes(admission)) return rosters;
  printMessage(`waiting until the nodes have approved roster ${admission.version}`);
  const cluster = new Cluster(clusterFileOf(local, rosters), dir);
  const tls =
    local.tlsCa === undefined
      ? {}
      : { tlsCert: join(dir, "cert.pem"), tlsKey: join(dir, "key.pem") };
  for (const endMs = performance.now() + minutes * 60_000; ; await delay(pollMs)) {
    const reason = await followRosters(cluster, {
      name,
      loginFile: join(dir, "login.nk"),
      ...tls,
    }).then(() => "it is not on THSM_KEY", reasonOf);
    const next = cluster.rosters[rosters.length];
    if (next?.hash === admission.hash) return cluster.rosters;
    if (next !== undefined)
      throw new HsmError(
        "ERR_CONFLICT",
        `the nodes have approved another roster ${next.version}: ask for a new bundle`,
      );
    if (performance.now() < endMs) continue;
    throw new HsmError(
      "ERR_DEADLINE",
      `roster ${admission.version} is not approved yet, or NATS cannot be reached (${reason}). Repeat this command to wait again`,
    );
  }
}

async function writeSettings(
  host: Host,
  { file }: Bundle,
  { local, settings, isFresh }: Review,
  roster: Roster,
  options: InstallOptions,
): Promise<void> {
  const { dir, role, name } = host;
  const { state = layouts[role].state } = options;
  const config = join(dir, `${role}.toml`);
  const threshold = local.keys === undefined ? settings.threshold : undefined;
  const isMissing = !existsSync(config);
  if (isMissing) {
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
      dataDir: state,
      pinAttemptsFile: join(state, "pin.attempts"),
      destroyDelayDays: settings.destroyDelayDays,
      ...(threshold && { threshold }),
      ...(file.metrics && { metrics: file.metrics }),
    };
    await writeNatsContexts(plan, [], [{ ...host, version: 1 }]);
    await writeConfigs(plan, [{ ...host, version: 1 }]);
  } else if (isFresh || options.settings === true) {
    if (role === "node") await setValue(config, "destroyDelayDays", settings.destroyDelayDays);
    if (role === "client") await setValue(config, "threshold", threshold);
  }
  if (role === "client" && isFresh) await setValue(join(dir, "pkcs11d.toml"), "stayUnlocked", true);
  // These two are not in the bundle or the roster, where release 0.3.0 would reject them.
  if (role === "client" && isFresh) await setValue(config, "automaticBackups", true);
  if (role === "node" && isFresh) await setValue(config, "requireConstantTime", true);
  if (role === "node" && !("requireConstantTime" in parseToml(await readText(config)))) {
    printMessage(
      `note: new nodes refuse ECDSA without constant-time arithmetic. For the same here, set requireConstantTime = true in ${config}`,
    );
  }
  if (role === "auditor" && !("archive" in parseToml(await readText(config))))
    await setValue(config, "archive", state);
  if (role === "client")
    await addTokens(
      dir,
      roster.tokensOf(name).map((one) => one.name),
    );
}

/** Edits one line, so that the administrator's comments stay. */
async function setValue(
  path: string,
  name: string,
  value: string | number | boolean | undefined,
): Promise<void> {
  const rest = (await readText(path)).replace(
    new RegExp(`^[ \\t]*${name}[ \\t]*=.*\\r?\\n?`, "m"),
    "",
  );
  const text = `${rest.trimEnd()}\n${value === undefined ? "" : `${name} = ${JSON.stringify(value)}\n`}`;
  parseToml(text);
  await writeFileDurably(path, text, 0o644);
}

/** Only appends, because the order of the tokens determines their PKCS#11 slots. */
async function addTokens(dir: string, tokens: readonly string[]): Promise<void> {
  const path = join(dir, "pkcs11.conf");
  const text =
    (await readIfPresent(path))?.toString("utf8") ?? moduleConfig(productionPaths.socket);
  const lines = tokens
    .filter((token) => !new RegExp(`^[\\s#]*token\\s*=\\s*${token}\\s*$`, "m").test(text))
    .map((token) => `token = ${token}\n`);
  if (lines.length > 0) await writeFileDurably(path, `${text.trimEnd()}\n${lines.join("")}`, 0o644);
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
  const { port, storage, keyStorage, whenFull, provisioner } = file.nats;
  try {
    await installAgent(dir, {
      name,
      host: servers.find((one) => one.name === name)?.hosts?.[0] ?? "",
      hosts: servers.map(({ hosts }) => hosts?.[0] ?? ""),
      // The server's address may be about to change.
      listen: held !== undefined && listen === held.host ? "host" : listen,
      port,
      monitorPort,
      syncAlways: syncAlways || startsSyncing,
      storage,
      keyStorage,
      whenFull,
      provisioner,
      tls: file.authorities.length > 0,
      storeDir: state ?? /^\s*store_dir: "(.+)"/m.exec(conf)?.[1] ?? layouts.server.state,
      isNew: file.isNew,
      isGrowing: file.nats.isGrowing,
      newLogins: cluster.members.flatMap(({ role, login }) =>
        role === "operator" && file.parts.every((one) => one.login !== login) ? login : [],
      ),
    });
  } catch (error) {
    // A refused bundle must not determine this server's cluster.
    if (!existsSync(config)) await rm(join(dir, agentFiles.cluster));
    throw error;
  }
}
