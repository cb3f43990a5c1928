/** @module Creates the streams and each node's consumers, with a login that can do nothing else. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { NatsConnection } from "nats";
import { readCluster, requireRoster, type Cluster } from "../../identity/cluster.js";
import { LoginSettings } from "../../identity/login-settings.js";
import { readConfig } from "../../identity/settings-file.js";
import { createLogger } from "../../base/log.js";
import { connectNats } from "../../streams/connection/connection.js";
import { isTransient, provision, type Provisioned } from "../../streams/layout/provision.js";
import type { StreamLimits } from "../../streams/layout/settings.js";
import { printMessage } from "../../base/process/terminal.js";
import { provisioner } from "../../deployment/nats-permissions.js";

interface ProvisionOptions {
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

export const defaultConfig = "/etc/thsm/provisioner.toml";

const tryMs = 5000;

const pauseMs = 500;

/**
 * Creates missing streams and consumers. It is idempotent, and changes existing limits only with `grow`.
 * @throws HsmError `ERR_INVALID_CONFIG`, `ERR_BROKER_UNREACHABLE`, `ERR_BROKER`
 */
export async function provisionCluster(options: ProvisionOptions): Promise<Provisioned> {
  const file = await readProvisioner(options.configFile);
  const { servers } = file.cluster;
  // The wait begins with the first failure, so that a slow first attempt does not use it up.
  let deadline: number | undefined;
  for (let isFirst = true; ; isFirst = false) {
    try {
      return await attempt(options, file);
    } catch (error) {
      const now = Date.now();
      deadline ??= now + (options.waitMs ?? 0);
      if (!isTransient(error) || now >= deadline) throw error;
      if (isFirst) printMessage(`waiting for NATS at ${servers.join(", ")}`);
    }
    await sleep(pauseMs);
  }
}

/** Returns the path of provisioner.toml in a cluster directory, or else the installed default. */
export function provisionerConfigOf(dir: string | undefined): string {
  return dir === undefined ? defaultConfig : join(dir, "provisioner", "provisioner.toml");
}

async function attempt(options: ProvisionOptions, file: ProvisionerFile): Promise<Provisioned> {
  const connection = await login(file);
  const { servers, partyNames } = file.cluster;
  const { limits = {}, replicas = servers.length >= 3 ? 3 : 1, grow = false } = options;
  const keepReplicas = options.replicas === undefined;
  try {
    return await provision(connection, limits, partyNames, replicas, { grow, keepReplicas });
  } finally {
    await connection.close();
  }
}

export function login({ config, cluster }: ProvisionerFile): Promise<NatsConnection> {
  return connectNats({
    servers: cluster.servers,
    name: provisioner,
    loginFile: config.loginFile,
    tls: cluster.tlsOf(config),
    log: createLogger("thsm", "error"),
    timeoutMs: tryMs,
  });
}

interface ProvisionerFile {
  readonly config: ProvisionerConfig;
  readonly cluster: Cluster;
}

async function readProvisioner(path: string): Promise<ProvisionerFile> {
  const config = await readConfig(ProvisionerConfig, path);
  const cluster = await readCluster(config.cluster);
  requireRoster(cluster, config.cluster);
  return { config, cluster };
}
