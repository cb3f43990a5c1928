/** @module Everything that `thsm status` reads, as far as the asking machine may see it. It draws no conclusions. */
import { dirname } from "node:path";
import { NodeDataConfig } from "../../identity/approvals/mailbox.js";
import { commonOffsetMs } from "../../client/clocks.js";
import { readClientConfig } from "../../client/config.js";
import { defaultBackup } from "../../client/default-backup.js";
import { readPlan, serverSettingsOf } from "../../deployment/cluster-plan.js";
import { developmentDirAbove } from "../../deployment/development.js";
import { codeOf, HsmError, unlessRefused } from "../../base/errors.js";
import { Ledger, ledgerSubjects, readLedger } from "../../keys/evidence/ledger.js";
import { readConfig } from "../../identity/settings-file.js";
import { StreamReader } from "../../streams/access/read.js";
import { reportsOf } from "../../streams/channels/heartbeats.js";
import type { MachineReport } from "../../streams/channels/machine-report.js";
import { askForReports } from "../../streams/channels/report-relay.js";
import {
  decodeReport,
  keepNewest,
  openReport,
  type OpenedReport,
} from "../../streams/channels/signed-report.js";
import { fileExpiries, serverExpiries } from "../../streams/connection/certificates.js";
import type { Greeting } from "../../streams/connection/greetings.js";
import { overdueCertificate } from "../../streams/connection/renewals.js";
import { isRotated } from "../../streams/layout/eviction.js";
import { fractionOf } from "../../streams/topics/entry-sizes.js";
import { rangeOf, Receipts } from "../../streams/topics/receipts.js";
import { readShares } from "../../streams/wire/open.js";
import { allKeys, answeredSubject, streamNames } from "../../streams/wire/subjects.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { KeyNames } from "../key-names.js";
import { observeAgents } from "./agents.js";
import { listen, statusFromHeartbeats } from "./heartbeats.js";
import { readKeys, unpackKeys } from "./key-state.js";
import { withOwn } from "./machines.js";
import { nameReplicas } from "./server-names.js";
import { areSubscriptionsLimited, lookAtStreams } from "./streams.js";
import type { BlameStatus, NodeStatus } from "./types.js";
import { View, type Archive, type StreamView } from "./view.js";
import { authoritiesOf, type Viewer } from "./viewer.js";

export interface StatusOptions {
  /** Saves up to a second, but may miss a slow duplicate of a node. Has no effect for auditors. */
  readonly isQuick?: boolean;
}

export interface LocalStatusOptions extends StatusOptions {
  /** What this host has just found in itself. It replaces the reports that this host has published. */
  readonly own?: readonly MachineReport[];
  /** Only root can check everything. Another user's findings are added to the published ones. */
  readonly isOwnPartial?: boolean;
  /** The offset above which a clock is off. */
  readonly clockLimitMs?: number;
}

export async function observe(
  viewer: Viewer,
  configFile: string,
  greetings: readonly Greeting[],
  { isQuick = false, own = [], isOwnPartial = false, clockLimitMs }: LocalStatusOptions,
): Promise<View> {
  const { connection, name, role, cluster, config, dir, tls } = viewer;
  // The doctor, not the status, reports an invalid file.
  const client = role === "client" ? await readClientConfig(configFile).catch(ignore) : undefined;
  const node =
    role === "node" ? await readConfig(NodeDataConfig, configFile, true).catch(ignore) : undefined;
  // A development cluster has no TLS, and its servers differ from the plan on purpose.
  const planned = tls && role === "operator" && (await readPlan(dirname(dir)).catch(ignore));

  const reader = new StreamReader(connection);
  const answering = greetings.filter(({ absence }) => absence === undefined).length;
  const parties = cluster.parties.map((one) => one.name);
  const { heard, settled } = listen(viewer, isQuick);
  const [blames, keys, archives, seen, expiries, overdueRenewals, agents, relayed] =
    await Promise.all([
      readBlames(viewer, reader).catch(unlessUnreachable),
      readKeys(viewer, reader, client?.outboxDirectory, node?.dataDir).catch(unlessUnreachable),
      readArchives(viewer, reader, client?.outboxDirectory).catch(unlessUnreachable),
      lookAtStreams(
        viewer,
        answering === greetings.length,
        role === "operator" || role === "auditor" ? parties : [],
      ),
      tls ? Promise.all([fileExpiries(tls), serverExpiries(cluster.servers, tls)]) : [],
      tls ? overdueCertificate(tls.certFile) : [],
      observeAgents(cluster, connection, greetings),
      fetchReports(viewer, answering),
      settled,
    ]);
  const streams = await Promise.all(
    (seen.streams ?? []).map(async (one) =>
      role === "auditor" && archives?.length ? await measureStream(reader, one, archives) : one,
    ),
  );
  nameReplicas(
    streams.flatMap(({ info }) => info?.cluster ?? []),
    greetings,
  );

  const nodeReports = new Map(
    [...reportsOf(connection)].filter(([one, { boot }]) => heard.get(one)?.boots.has(boot)),
  );
  const mayAnswer = keys !== undefined && streams.every(({ state }) => state === "led");
  const describeNode = async (party: string): Promise<NodeStatus> => {
    const measured = mayAnswer ? await latencyOf(viewer, reader, party) : undefined;
    const latencyMs = measured ?? findReportedLatency(relayed, party);
    const [beats, report] = [heard.get(party), nodeReports.get(party)];
    return {
      node: party,
      alive: beats !== undefined,
      ...(beats && statusFromHeartbeats(beats)),
      ...omitUndefined({
        clusterDigest: report?.cluster,
        isSealed: report?.isSealed,
        lag: report?.lag,
        latencyMs,
      }),
    };
  };
  const nodes = await Promise.all(parties.map(describeNode));
  const nowMs = Date.now() + (commonOffsetMs(nodes) ?? 0);
  const reports = withOwn(relayed.reports, own, isOwnPartial, nowMs);
  const names = await KeyNames.of(reports).update(dir);
  return new View(cluster, {
    name,
    role,
    nowMs,
    config,
    developmentDir: developmentDirAbove(dir),
    client,
    backup: client && (await defaultBackup(client, cluster).catch(ignore)),
    plan: planned ? serverSettingsOf(planned.plan) : undefined,
    clockLimitMs,
    certFile: tls?.certFile,
    expiries: expiries.flat(),
    overdueRenewals,
    greetings,
    serverVersion: connection.info?.version,
    agents,
    isLimited: await areSubscriptionsLimited(viewer),
    ...seen,
    streams,
    archives,
    nodes,
    nodeReports,
    blames,
    ...(keys && unpackKeys(keys, names, cluster)),
    ...relayed,
    reports,
    own: own.map((one) => one.name),
    expectsReports: relayed.reports.some(({ mayBeOffline }) => !mayBeOffline),
    hadZones: !names.isEmpty,
  });
}

async function measureStream(
  reader: StreamReader,
  view: StreamView,
  archives: readonly Archive[],
): Promise<StreamView> {
  const { stream, info } = view;
  if (info === undefined || !isRotated(stream)) return view;
  const ends = archives.map(({ receipt }) => rangeOf(receipt ?? { streams: [] }, stream).last);
  const afterReceipts = await reader
    .state(stream)
    .then((state) => fractionOf(reader, stream, state, Math.min(...ends) + 1))
    .catch(ignore);
  return { ...view, afterReceipts };
}

function ignore(): undefined {}

/** If NATS does not answer one question, the rest of the status is still reported. */
function unlessUnreachable(error: unknown): undefined {
  if (codeOf(error) !== "ERR_BROKER_UNREACHABLE") throw error;
}

export type Relayed = Pick<View, "isAnswered" | "silences" | "reports">;

/** The newest verified report of each machine. `agents` is the number of agents that may answer. */
export async function fetchReports(viewer: Viewer, agents: number): Promise<Relayed> {
  const { cluster, connection, name } = viewer;
  const silences = new Map<string, number>();
  const [authorities, newest] = [await authoritiesOf(viewer), new Map<string, OpenedReport>()];
  const isAnswered = await askForReports(
    connection,
    name,
    agents,
    (signed) => {
      const opened = unlessRefused(() => openReport(signed, cluster, authorities));
      if (opened !== undefined) keepNewest(newest, opened);
    },
    (client, ms) => silences.set(client, Math.min(ms, silences.get(client) ?? ms)),
  );
  const reports = Array.from(newest.values(), ({ envelope }) => decodeReport(envelope));
  return { isAnswered, silences, reports };
}

async function readBlames({ cluster }: Viewer, reader: StreamReader): Promise<BlameStatus[]> {
  const ledger = new Ledger(cluster);
  await readLedger(ledger, ledgerSubjects(cluster), reader);
  return cluster.parties.flatMap(({ name }) =>
    ledger.of(name).map(({ node, verdict, body, seq }) => {
      const { code, text, time, client: by, evidence = [] } = body;
      return { node, verdict, code, text, time, by, evidence, seq };
    }),
  );
}

export async function readArchives(
  viewer: Pick<Viewer, "cluster" | "name">,
  reader: StreamReader,
  stateDirectory?: string,
): Promise<Archive[]> {
  const archiving = viewer.cluster.roster?.archiving ?? [];
  if (archiving.length === 0) return [];
  const receipts = await Receipts.withSnapshot(viewer, reader, { stateDirectory });
  await receipts.update();
  const readArchive = async (auditor: string): Promise<Archive> => {
    const { event, message } = receipts.of(auditor) ?? {};
    if (event && message) {
      // The earlier of two clocks, so that neither the auditor nor a replay can make a receipt look recent.
      const sinceMs = Math.min(Date.parse(event.time), Date.parse(message.time) || Infinity);
      return { auditor, receipt: event, sinceMs };
    }
    const first = await reader.nextEntry(streamNames.keys, allKeys);
    if (first === undefined) return { auditor, sinceMs: Infinity };
    return { auditor, sinceMs: "message" in first ? Date.parse(first.message.time) : 0 };
  };
  return await Promise.all(archiving.map(readArchive));
}

/** The slowest that a client has reported, for the roles that may not read answers. */
function findReportedLatency({ reports }: Relayed, node: string): number | undefined {
  const times = reports.flatMap(({ latencies }) =>
    latencies.flatMap((one) => (one.node === node ? one.ms : [])),
  );
  return times.length === 0 ? undefined : Math.max(...times);
}

/** Uses the server's timestamps of both messages, so the members' clocks do not matter. */
export async function latencyOf(
  { name, role }: Viewer,
  reader: StreamReader,
  node: string,
): Promise<number | undefined> {
  if (role !== "client" && role !== "auditor") return undefined;
  const to = role === "client" ? `${name}.>` : ">";
  try {
    const answer = await reader.last(streamNames.shares, `thsm.v1.share.${node}.${to}`);
    if (answer === undefined) return undefined;
    const asked = answeredSubject(answer.subject);
    const request = await reader.last(streamNames.requests, asked);
    // A later request may have reused the slot.
    if (request === undefined || request.seq !== readShares(answer)[0].reqSeq) return undefined;
    return Date.parse(answer.time) - Date.parse(request.time);
  } catch (error) {
    if (error instanceof HsmError) return undefined;
    throw error;
  }
}
