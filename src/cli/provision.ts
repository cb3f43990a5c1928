/**
 * `thsm provision`: creates the streams and each node's consumers, with a login that can do nothing else. Nodes
 * and clients wait until it has run.
 *
 * @module
 */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import type { NatsConnection } from "nats";
import { formatBytes } from "../util/byte-sizes.js";
import { readCluster, type Cluster } from "../identity/cluster.js";
import { LoginSettings } from "../identity/login-settings.js";
import { readConfig } from "../identity/settings-file.js";
import { createLogger } from "../log.js";
import { connectNats } from "../streams/connection.js";
import { isTransient, provision, type Provisioned } from "../streams/provision.js";
import { developmentLimits, type StreamLimits } from "../streams/settings.js";
import { parseBytes } from "./bytes.js";
import { print, printMessage, warnOfUnusedFlag, type GlobalOptions } from "./context.js";
import { exitCodes } from "./exit-codes.js";
import { integerBetween } from "./parse.js";
import { provisioner } from "../deployment/nats-permissions.js";

export interface ProvisionOptions {
  /** Path of provisioner.toml. */
  readonly configFile: string;
  /** For an omitted limit, an existing stream keeps its value and a new stream gets the default. */
  readonly limits?: Partial<StreamLimits>;
  readonly replicas?: number;
  /** Raises the limits of existing streams. The login needs a temporary permission for this. */
  readonly grow?: boolean;
  /** How long to wait for the servers. */
  readonly waitMs?: number;
}

/** Has no `name` setting, because a cluster has only one provisioner. */
export class ProvisionerConfig extends LoginSettings {}

const defaultConfig = "/etc/thsm/provisioner.toml";
const tryMs = 5000;
const pauseMs = 500;

/**
 * Creates missing streams and consumers. It is idempotent, and changes existing limits only with `grow`.
 * @throws HsmError `ERR_INVALID_CONFIG`, `ERR_BROKER_UNREACHABLE`, `ERR_BROKER`
 */
export async function provisionCluster(options: ProvisionOptions): Promise<Provisioned> {
  const file = await readProvisioner(options.configFile);
  const { servers } = file.cluster;
  const deadline = Date.now() + (options.waitMs ?? 0);
  for (let isFirst = true; ; isFirst = false) {
    try {
      return await attempt(options, file);
    } catch (error) {
      if (!isTransient(error) || Date.now() > deadline) throw error;
      if (isFirst) printMessage(`waiting for NATS at ${servers.join(", ")}`);
    }
    await sleep(pauseMs);
  }
}

/**
 * Connects with provisioner.toml.
 * @throws HsmError `ERR_INVALID_CONFIG`, `ERR_BROKER_UNREACHABLE`
 */
export async function connectProvisioner(configFile: string): Promise<NatsConnection> {
  return await login(await readProvisioner(configFile));
}

/** Returns the path of provisioner.toml in a cluster directory, or else the installed default. */
export function provisionerConfigOf(dir: string | undefined): string {
  return dir === undefined ? defaultConfig : join(dir, "provisioner", "provisioner.toml");
}

async function attempt(options: ProvisionOptions, file: ProvisionerFile): Promise<Provisioned> {
  const connection = await login(file);
  const { cluster } = file;
  try {
    const { limits = {}, replicas = cluster.servers.length >= 3 ? 3 : 1, grow = false } = options;
    const nodes = cluster.parties.map(({ name }) => name);
    const keepReplicas = options.replicas === undefined;
    return await provision(connection, limits, nodes, replicas, {
      grow,
      keepReplicas,
      isTrimmed: cluster.roster !== undefined,
    });
  } finally {
    await connection.close();
  }
}

function login({ config, cluster }: ProvisionerFile): Promise<NatsConnection> {
  return connectNats({
    servers: cluster.servers,
    name: provisioner,
    loginFile: config.loginFile,
    tls: cluster.tlsOf(config),
    log: createLogger("thsm", "error"),
    timeoutMs: tryMs,
  });
}

interface Flags {
  readonly dir?: string;
  readonly requests?: number;
  readonly shares?: number;
  readonly audit?: number;
  readonly keys?: number;
  readonly replicas?: number;
  readonly grow?: boolean;
  readonly wait: number;
}

export function addProvisionCommand(program: Command): void {
  const { requests, shares, audit, keys } = developmentLimits;
  program
    .command("provision")
    .description("create any missing NATS streams and node consumers")
    .option("--dir <dir>", "use the provisioner in this cluster directory, instead of --config")
    .option("--requests <size>", sizeHelp("THSM_REQ", requests), parseBytes)
    .option("--shares <size>", sizeHelp("THSM_SHARE", shares), parseBytes)
    .option("--audit <size>", sizeHelp("THSM_AUDIT", audit), parseBytes)
    .option("--keys <size>", sizeHelp("THSM_KEY", keys), parseBytes)
    .option(
      "--replicas <n>",
      "number of replicas of each stream (default: 3 with three or more NATS servers, otherwise 1)",
      integerBetween(1, 5),
    )
    .option("--grow", "increase the capacity of existing streams")
    .option("--wait <seconds>", "how long to wait for NATS", integerBetween(0, 9999), 10)
    .addHelpText(
      "after",
      `
The command logs in with the provisioner.toml given by --config (default:
${defaultConfig}). It is safe to repeat. With a roster, the agents do
this work, and you need the command only for lost streams. Otherwise run it
after the first start of NATS, after you add a node, and after an upgrade.
Existing streams keep their capacity unless you specify --grow, which needs a
temporary permission (thsm agent set --unlock).

Warning: a full stream can stop signing. To choose and change the sizes,
see docs/storage.md, “Stream capacity”.

Examples:
  thsm provision --dir ./cluster
  thsm provision --dir ./cluster --grow --requests 20GiB

${exitCodes}`,
    )
    .action(async (flags: Flags) => {
      const options = program.opts<GlobalOptions>();
      const { dir, grow, wait, replicas, ...limits } = flags;
      if (options.config !== undefined && dir !== undefined) {
        warnOfUnusedFlag("--dir", "with --config");
      }
      const configFile = options.config ?? provisionerConfigOf(dir);
      const provisioned = await provisionCluster({
        configFile,
        limits,
        waitMs: wait * 1000,
        ...(replicas === undefined ? {} : { replicas }),
        ...(grow === undefined ? {} : { grow }),
      });
      print(options, provisioned, describe(provisioned));
    });
}

function sizeHelp(stream: string, bytes: number): string {
  return `capacity of ${stream} (default: ${formatBytes(bytes)})`;
}

function describe({ streams, nodes }: Provisioned): string {
  const lines = streams.map(
    ({ name, maxBytes, replicas, done }) =>
      `${name.padEnd(11)}${formatBytes(maxBytes).padStart(9)}  replicas ${replicas}  ${done}`,
  );
  const outgrown = streams.filter(({ isOutgrown }) => isOutgrown).map(({ name }) => name);
  const advice =
    outgrown.length === 0
      ? []
      : [
          `${outgrown.join(", ")}: created by an earlier release, with a lower message size limit or a higher memory use per ` +
            "request. Once all members run this release, run thsm provision --grow (docs/upgrade.md)",
        ];
  return [...lines, `consumers of ${nodes.join(", ")}`, ...advice].join("\n");
}

interface ProvisionerFile {
  readonly config: ProvisionerConfig;
  readonly cluster: Cluster;
}

async function readProvisioner(path: string): Promise<ProvisionerFile> {
  const config = await readConfig(ProvisionerConfig, path);
  return { config, cluster: await readCluster(config.cluster) };
}
