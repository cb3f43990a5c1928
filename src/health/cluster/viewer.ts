/** @module The login with which a machine looks at the cluster: a member's own, or on a NATS server its agent's. */
import type { X509Certificate } from "node:crypto";
import { basename, dirname, join, resolve } from "node:path";
import type { NatsConnection } from "nats";
import { agentFiles, readAgentConfig } from "../../deployment/agent-config.js";
import { agentNames } from "../../deployment/server-conf.js";
import { readCluster, type Cluster, type Role } from "../../identity/cluster.js";
import { silentLogger } from "../../base/log.js";
import { connectMember, readMember, type MemberConfig } from "../../streams/members/member.js";
import { readCertificates, type TlsFiles } from "../../streams/connection/certificates.js";
import { connectNats } from "../../streams/connection/connection.js";
import { endpointOf } from "../../streams/connection/greetings.js";
import { leaderProbe } from "../../streams/access/probe.js";

export interface Machine {
  readonly name: string;
  readonly role: Role | "server";
  readonly cluster: Cluster;
  /** The directory of its configuration. */
  readonly dir: string;
  /** Those of the cluster's servers that admit this login. */
  readonly servers: readonly string[];
  readonly login: { readonly name: string; readonly loginFile: string };
  readonly tls: TlsFiles | undefined;
  readonly config?: MemberConfig;
}

export interface Viewer extends Machine {
  readonly connection: NatsConnection;
}

/** `configFile` is a member's configuration, or agent.toml. @throws HsmError `ERR_INVALID_CONFIG` */
export async function readMachine(configFile: string): Promise<Machine> {
  const dir = dirname(resolve(configFile));
  if (basename(configFile) !== agentFiles.config) {
    const { config, cluster, role } = await readMember(configFile);
    const { name, loginFile } = config;
    const [{ servers }, tls] = [cluster, cluster.tlsOf(config)];
    return { name, role, cluster, dir, servers, login: { name, loginFile }, tls, config };
  }
  const agent = await readAgentConfig(configFile);
  const cluster = await readCluster(join(dir, agentFiles.cluster));
  const tls = (file: string): string => join(dir, "tls", file);
  return {
    name: agent.name,
    role: "server",
    cluster,
    dir,
    servers: cluster.servers.filter((server) => endpointOf(server).host === agent.host),
    login: { name: agentNames(agent).user, loginFile: join(dir, agentFiles.login) },
    tls: agent.tls
      ? { caFile: tls("ca.crt"), certFile: tls("agent.crt"), keyFile: tls("server.key") }
      : undefined,
  };
}

/**
 * A node and an agent store their rosters and certificates themselves, and nothing may do that beside them. Other members
 * may have no running service, so they do it here, unless `isPassive`.
 * @throws as `connectNats`
 */
export async function connectViewer(
  machine: Machine,
  servers: readonly string[],
  timeoutMs: number,
  isPassive: boolean = false,
): Promise<Viewer & AsyncDisposable> {
  const { config, cluster, role, login, tls } = machine;
  const connection =
    config === undefined || role === "node" || isPassive
      ? await connectNats({
          ...login,
          servers,
          tls,
          timeoutMs,
          log: silentLogger,
          probe: leaderProbe(login.name, role === "client"),
        })
      : await connectMember({ config, cluster }, silentLogger, { servers, timeoutMs });
  return { ...machine, connection, [Symbol.asyncDispose]: () => connection.close() };
}

export async function authoritiesOf({ tls }: Machine): Promise<X509Certificate[]> {
  return tls === undefined ? [] : await readCertificates(tls.caFile);
}
