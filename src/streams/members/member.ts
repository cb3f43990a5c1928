/** @module Connects to NATS as any member, from its configuration file. Observers and operators use it. */
import { resolve } from "node:path";
import type { NatsConnection } from "nats";
import { HsmError } from "../../base/errors.js";
import { readCluster, requireRoster, type Cluster, type Role } from "../../identity/cluster.js";
import { LoginSettings } from "../../identity/login-settings.js";
import { memberName } from "../../identity/names.js";
import { IsPath, readConfig, settingsError } from "../../identity/settings-file.js";
import { silentLogger, type Logger } from "../../base/log.js";
import { Setting } from "../../base/validation/setting.js";
import type { TlsFiles } from "../connection/certificates.js";
import { connectNats } from "../connection/connection.js";
import { leaderProbe } from "../access/probe.js";
import {
  IsArray,
  IsBoolean,
  IsOptional,
  IsString,
  Matches,
} from "../../base/validation/validators.js";
import { keepRosters } from "../../identity/roster-files.js";
import { StreamReader } from "../access/read.js";
import { keepExpiringCertificate } from "../connection/renewals.js";
import { syncRosters } from "../topics/topic-reader.js";
import { waitAtMost } from "../../base/util/waiting.js";
import { combineDecorators } from "../wire/fields.js";

/** The setting `acceptKeyLoss`. */
export function AcceptedKeyLoss(): PropertyDecorator {
  return TextList(
    "ids of keys, or names of tokens, that need no backup; `thsm status` does not warn of them, and a client creates keys in such a token even if one lost disk would destroy them",
  );
}

/** The setting `acceptCustodians`. */
export function AcceptedCustodians(): PropertyDecorator {
  return TextList(
    "fingerprints of custodians, at least 16 digits each; a backup for only these causes no warning, unless they are the cluster's former custodians",
  );
}

function TextList(meaning: string): PropertyDecorator {
  return combineDecorators(
    Setting(meaning, "none"),
    IsOptional(),
    IsArray(),
    IsString({ each: true }),
  );
}

/** What client.toml, operator.toml and auditor.toml have in common. */
export class MemberConfig extends LoginSettings {
  @Setting("the member's name in cluster.toml")
  @Matches(memberName)
  readonly name!: string;

  @Setting(
    "path of the identity key, which signs an auditor's bookmarks and receipts, or an operator's messages",
    "identity.json for auditors",
  )
  @IsOptional()
  @IsPath()
  readonly identityFile?: string;

  @Setting(
    "directory of an auditor's archive, which `thsm audit archive` writes and the other audit commands read",
  )
  @IsOptional()
  @IsPath()
  readonly archive?: string;

  @Setting(
    "directory in which an archiving auditor keeps copies of the key backups; must be outside the archive",
    "beside the archive; /var/lib/thsm-backup with the packages",
  )
  @IsOptional()
  @IsPath()
  readonly backupDirectory?: string;

  @Setting(
    "an auditor's receipts list the nodes' archived messages, for their `journalDays`",
    "false",
  )
  @IsOptional()
  @IsBoolean()
  readonly confirmJournals?: boolean;

  @AcceptedKeyLoss()
  readonly acceptKeyLoss?: string[];

  @AcceptedCustodians()
  readonly acceptCustodians?: string[];
}

/** An auditor's `backupDirectory`. The default is the archive's path, with `backup` in place of a final `archive`, or else with `-backup` added. */
export function keptBackupsOf(
  config: Pick<MemberConfig, "archive" | "backupDirectory">,
  archive: string,
): string {
  const path = resolve(config.archive ?? archive);
  const stem = /[/-]archive$/.test(path) ? path.slice(0, -"archive".length) : `${path}-`;
  return config.backupDirectory ?? `${stem}backup`;
}

const connectMs = 10_000;

export interface OpenMember {
  readonly name: string;
  readonly role: Role;
  readonly cluster: Cluster;
  readonly connection: NatsConnection;
  readonly identityFile: string | undefined;
  readonly tls: TlsFiles | undefined;
}

/** Overrides for the servers and the connection timeout. */
interface ConnectOverrides {
  readonly servers?: readonly string[];
  readonly timeoutMs?: number;
}

/**
 * Logs in as the member that the file configures. The caller closes the connection.
 * @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`, `ERR_BROKER_UNREACHABLE`
 */
export async function openMember(
  configFile: string,
  overrides: ConnectOverrides = {},
): Promise<OpenMember> {
  const { config, cluster, role } = await readMember(configFile);
  const connection = await connectMember({ config, cluster }, silentLogger, overrides);
  const { name, identityFile } = config;
  return { name, role, cluster, connection, identityFile, tls: cluster.tlsOf(config) };
}

/** A member's parsed configuration. */
export interface MemberFile {
  readonly config: MemberConfig;
  readonly cluster: Cluster;
}

/**
 * Connects, and brings `cluster` to the newest roster.
 * @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`, `ERR_BROKER_UNREACHABLE`
 */
export async function connectMember(
  { config, cluster }: MemberFile,
  log: Logger,
  overrides: ConnectOverrides = {},
): Promise<NatsConnection> {
  requireRoster(cluster, config.cluster);
  const { name, loginFile } = config;
  const connection = await connectNats({
    servers: overrides.servers ?? cluster.servers,
    name,
    loginFile,
    tls: cluster.tlsOf(config),
    log,
    timeoutMs: overrides.timeoutMs ?? connectMs,
    probe: leaderProbe(name, cluster.find("client", name) !== undefined),
  });
  const rosterFiles = keepRosters(cluster, config.cluster, log);
  void connection.closed().then(() => rosterFiles.close());
  // The caller finds and explains a stream that cannot be read.
  const synced = syncRosters(cluster, new StreamReader(connection))
    .then(() => keepExpiringCertificate({ cluster, connection, name, log }, cluster.tlsOf(config)))
    .catch(() => undefined);
  await waitAtMost(overrides.timeoutMs ?? connectMs, synced);
  return connection;
}

/** @throws HsmError `ERR_INVALID_CONFIG` */
export async function readMember(
  path: string,
): Promise<{ config: MemberConfig; cluster: Cluster; role: Role }> {
  const config = await readConfig(MemberConfig, path, true);
  try {
    const cluster = await readCluster(config.cluster);
    const member = cluster.members.find(({ name }) => name === config.name);
    if (member === undefined) {
      throw new HsmError("ERR_INVALID_CONFIG", `cluster.toml has no member ${config.name}`);
    }
    return { config, cluster, role: member.role };
  } catch (cause) {
    throw settingsError(path, cause);
  }
}

/** Reads the rosters on THSM_KEY once, for a member that has no configuration yet. @throws as `connectMember` */
export async function followRosters(
  cluster: Cluster,
  login: Pick<MemberConfig, "name" | "loginFile" | "tlsCert" | "tlsKey">,
): Promise<void> {
  const { name, loginFile } = login;
  const connection = await connectNats({
    servers: cluster.servers,
    name,
    loginFile,
    tls: cluster.tlsOf(login),
    log: silentLogger,
    timeoutMs: connectMs,
  });
  try {
    await syncRosters(cluster, new StreamReader(connection));
  } finally {
    await connection.close();
  }
}
