/** @module Reads auditor.toml, and opens the audit log read-only. */
import { dirname, join } from "node:path";
import { connect, type NatsConnection } from "nats";
import { HsmError, reasonOf } from "../errors.js";
import { readCluster, type Cluster } from "../identity/cluster.js";
import { silentLogger, type Logger } from "../log.js";
import { readIdentityFile } from "../identity/identity-file.js";
import { readConfig } from "../identity/settings-file.js";
import { guardInbound } from "../streams/inbound.js";
import { readBookmark, writeBookmark, type Bookkeeper } from "./history/bookmark.js";
import type { Mark } from "./history/positions.js";
import { checkedExport } from "./history/export.js";
import { joinedHistory } from "./history/joined.js";
import { liveHistory, type HistorySource } from "./history/sources.js";
import { connectMember, MemberConfig, type MemberFile } from "../members/member.js";

/** `identityFile` signs bookmarks. Default: identity.json beside auditor.toml. */
class AuditorConfig extends MemberConfig {}

export interface HistoryOptions {
  /** Path of auditor.toml. */
  readonly configFile: string;
  /** An export to read instead of the cluster's streams. */
  readonly exportDir?: string;
  /** A scratch server with a replayed audit log, to read instead. It needs no login. */
  readonly server?: string;
  /** Exports from earlier rotations, oldest first. They are joined with the source. */
  readonly with?: readonly string[];
  readonly log?: Logger;
}

/** An audit log, and the cluster whose members must have signed it. */
export interface OpenHistory {
  readonly source: HistorySource;
  readonly cluster: Cluster;
  /** Opens the auditor's bookmark file, which need not exist yet. @see readBookmark */
  bookmark(path: string): Promise<OpenBookmark>;
  close(): Promise<void>;
}

export interface OpenBookmark {
  /** The previous audit's mark. Undefined for the first audit. */
  readonly mark: Mark | undefined;
  readonly remember: (mark: Mark) => void;
  /** Signs and writes the mark that was passed to `remember`. */
  save(): Promise<void>;
}

const connectMs = 10_000;

/**
 * Opens the audit log for an auditor.
 * @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`, `ERR_BROKER_UNREACHABLE`
 */
export async function openHistory(options: HistoryOptions): Promise<OpenHistory> {
  const history = await openSource(options);
  const before = options.with ?? [];
  if (before.length === 0) return history;
  return { ...history, source: joinedHistory([...before.map(checkedExport), history.source]) };
}

async function openSource(options: HistoryOptions): Promise<OpenHistory> {
  const { configFile, exportDir, server, log = silentLogger } = options;
  const { config, cluster } = await readAuditor(configFile);
  const bookmark = (path: string): Promise<OpenBookmark> =>
    openBookmark(
      path,
      { cluster, auditor: config.name },
      config.identityFile ?? join(dirname(configFile), "identity.json"),
    );
  if (exportDir !== undefined) {
    const source = checkedExport(exportDir);
    return { source, cluster, bookmark, close: () => Promise.resolve() };
  }
  if (server !== undefined) {
    const scratch = await connectScratch(server);
    // Messages that were in flight when the copy was taken never arrive there.
    const source = { ...liveHistory(scratch), isLive: false };
    return { source, cluster, bookmark, close: () => scratch.close() };
  }
  const connection = await connectMember({ config, cluster }, log);
  const source = liveHistory(connection);
  return { source, cluster, bookmark, close: () => connection.close() };
}

/** A connection for following the live streams. */
export interface LiveStreams {
  readonly connection: NatsConnection;
  readonly cluster: Cluster;
}

/** @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`, `ERR_BROKER_UNREACHABLE` */
export async function openLive(configFile: string): Promise<LiveStreams> {
  const auditor = await readAuditor(configFile);
  const connection = await connectMember(auditor, silentLogger);
  return { connection, cluster: auditor.cluster };
}

/**
 * Connects without a login to a server that is used for analysis.
 * @throws HsmError `ERR_BROKER_UNREACHABLE`
 */
export async function connectScratch(server: string): Promise<NatsConnection> {
  try {
    const connection = await connect({ servers: server, timeout: connectMs, reconnect: false });
    return guardInbound(connection, silentLogger);
  } catch (cause) {
    const text = `cannot connect to ${server}: ${reasonOf(cause)}`;
    throw new HsmError("ERR_BROKER_UNREACHABLE", text, { cause });
  }
}

async function openBookmark(
  path: string,
  owner: Bookkeeper,
  identityFile: string,
): Promise<OpenBookmark> {
  // Open the identity first, so that a missing one fails before an audit of several hours.
  const key = (await readIdentityFile(identityFile)).openUnprotected();
  let remembered: Mark | undefined;
  return {
    mark: await readBookmark(path, owner),
    remember: (mark) => (remembered = mark),
    save: async () => {
      if (remembered !== undefined) await writeBookmark(path, remembered, owner, key);
    },
  };
}

async function readAuditor(path: string): Promise<MemberFile> {
  const config = await readConfig(AuditorConfig, path);
  return { config, cluster: await readCluster(config.cluster) };
}
