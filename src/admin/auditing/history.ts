/** @module Finds the auditor, and opens the audit log that the flags of an audit command name. */
import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import {
  openHistory,
  type OpenHistory,
  connectScratch,
  exportedHistory,
  publishHistory,
  type PublishOptions,
} from "../../audit/index.js";
import { HsmError } from "../../base/errors.js";
import { parseCluster, type Cluster } from "../../identity/cluster.js";
import { loadRosters } from "../../identity/roster-files.js";
import { readText, settingsError } from "../../identity/settings-file.js";
import { printMessage } from "../../base/process/terminal.js";
import { actingFor } from "../../base/process/service-user.js";
import { installedConfig } from "../../deployment/layouts.js";
import { auditorConfigOf, ensureNats } from "../dev/cluster.js";
import { omitUndefined } from "../../base/util/defined-fields.js";

export interface SourceFlags {
  readonly as?: string;
  readonly dir?: string;
  readonly offline?: string;
  readonly server?: string;
  readonly archive?: string;
  readonly with?: readonly string[];
}

/** @throws HsmError `ERR_INVALID_CONFIG` if neither the flags nor the environment name a configuration */
export function auditorOf(flags: Pick<SourceFlags, "as" | "dir">): {
  readonly configFile: string;
  readonly dir: string | undefined;
} {
  const dir = flags.dir ?? (flags.as === undefined ? process.env["THSM_DIR"] : undefined);
  const configFile =
    flags.as ?? (dir === undefined ? defaultAuditorConfig() : auditorConfigOf(dir));
  if (configFile === undefined) {
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      "specify which audit log to read: --as auditor.toml, or THSM_DIR for a development cluster",
    );
  }
  return { configFile, dir };
}

/** Opens the audit log that the flags name. For a stopped development cluster, runs its NATS server meanwhile. */
export async function withHistory<T>(
  flags: Omit<SourceFlags, "archive"> & { readonly archive?: string | false },
  action: (history: OpenHistory) => Promise<T>,
): Promise<T> {
  const { dir, configFile } = auditorOf(flags);
  const isLive = flags.offline === undefined && flags.server === undefined;
  actingFor(configFile);
  const stopNats = dir !== undefined && isLive ? await ensureNats(dir, configFile) : undefined;
  try {
    if (stopNats !== undefined) {
      printMessage("the cluster is down: started its NATS server for the duration of this audit");
    }
    const history = await openHistory({
      configFile,
      onIgnored: (path) =>
        printMessage(`warning: ignored ${path}: it is unreadable, or not signed by this auditor`),
      ...omitUndefined({
        exportDir: flags.offline,
        server: flags.server,
        archive: flags.archive,
        with: flags.with,
      }),
    });
    try {
      return await action(history);
    } finally {
      await history.close();
    }
  } finally {
    await stopNats?.();
  }
}

/** Reads the named cluster.toml, or else the auditor's, for commands that do not need the audit log. */
export async function clusterOf(file: string | undefined): Promise<Cluster> {
  const beside = defaultAuditorConfig();
  const path = file ?? (beside === undefined ? undefined : resolve(beside, "../cluster.toml"));
  if (path === undefined) {
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      "specify the cluster's members with --cluster cluster.toml",
    );
  }
  // The file may belong to another user, so its owner is not checked. The result is only as trustworthy as the
  // file that the caller chose.
  const text = await readFile(path, "utf8").catch((cause: unknown) => {
    throw settingsError(path, cause);
  });
  const cluster = parseCluster(text, path);
  await loadRosters(cluster, path, readText);
  return cluster;
}

/** The auditor.toml that a command uses if no flag names one. */
export function defaultAuditorConfig(): string | undefined {
  return process.env["THSM_AUDITOR_CONFIG"] ?? installedConfig("auditor");
}

/** Publishes an export to a scratch server. @throws as `connectScratch` and `publishHistory` */
export async function replayExport(
  directory: string,
  server: string,
  options: PublishOptions,
): Promise<void> {
  const connection = await connectScratch(server);
  try {
    await publishHistory(exportedHistory(directory), connection, options);
  } finally {
    await connection.close();
  }
}
