/**
 * @module Collects the state of a cluster, as far as the asking member may see it. It only reads, and gives a
 * verdict even if everything is down.
 */
import { HsmError } from "../../errors.js";
import { expiringFiles, expiringServers } from "../../streams/certificates.js";
import { explainFailure } from "../../streams/connect-failure.js";
import { greetings, type Greeting } from "../../streams/greetings.js";
import { nodesWithShare } from "../../keys/dealing.js";
import { unconfirmedNodes } from "../../keys/settlement.js";
import { retentionOf } from "../../keys/destruction.js";
import type { KeyRecord, KeyState } from "../../keys/key-record.js";
import { needsRecord } from "../../keys/key-summary.js";
import type { KeyTracker } from "../../keys/key-tracker.js";
import { StreamReader } from "../../streams/read.js";
import { Receipts } from "../../streams/receipts.js";
import { clusterDigest } from "../../streams/cluster-digest.js";
import { reportsOf } from "../../streams/heartbeats.js";
import type { NodeReport } from "../../streams/beats.js";
import { readShares } from "../../streams/open.js";
import { answeredSubject, streamNames } from "../../streams/subjects.js";
import { Ledger, ledgerSubjects, readLedger } from "../../evidence/ledger.js";
import { openMember, readMember, type OpenMember } from "../../members/member.js";
import { commonOffsetMs } from "../../client/clocks.js";
import { ClientConfig, readClientConfig } from "../../client/config.js";
import {
  isOutOfOrder,
  ownFaults,
  type KeyMargin,
  isUsable,
  type NodeFacts,
  leavingNodes,
} from "../../client/keys/margins.js";
import { healthOf, type Standing } from "./health.js";
import { custodyOf, notesOnBackups, type KeyCustody } from "./backups.js";
import { listen, statusFromHeartbeats, type Heard } from "./heartbeats.js";
import { deletionNotesOf } from "./deletions.js";
import type { StatusFinding } from "../findings.js";
import { exclusionOf, findingsOfMembers } from "./members.js";
import { nameReplicas } from "./server-names.js";
import { sharesOf } from "./shares.js";
import {
  areSubscriptionsLimited,
  copiesOf,
  findingsOfStreams,
  lagOf,
  lookAtStreams,
  notesOnRetiredConsumers,
  statusOf,
  type StreamsSeen,
} from "./streams.js";
import type { BlameStatus, ClusterStatus, NodeStatus, OlderShares } from "./types.js";
import { findingsOf, notesOf } from "./warnings.js";
import { observeAgents, type AgentsSeen } from "./agents.js";
import { overdueCertificate } from "../../streams/renewals.js";
import { findingsOfArchives, unarchivedOf } from "./archives.js";
import { approvalsOf, type Approvals } from "./approvals.js";
import { findingsOfGuards, guardedKeysOf } from "./guards.js";
import { withNewestProofs } from "./joint-keys.js";
import { readKeys } from "./key-state.js";
import { notesOnProposals } from "./rosters.js";
import { rosterFingerprint } from "../../identity/roster-text.js";
import { clusterFaultsOf } from "../../streams/faults.js";

export interface StatusOptions {
  /**
   * Probes the nodes for immediate heartbeats, which saves two seconds, but may miss a slow duplicate of a
   * node. Has no effect for auditors.
   */
  readonly isQuick?: boolean;
}

const greetMs = 3000;

/** No NATS server admits the asking member. `standing` has what could be determined without a connection. */
export class UnseenStatusError extends HsmError {
  readonly standing: Standing;

  constructor(standing: Standing, cause: HsmError) {
    super(cause.code, cause.message, { cause });
    this.standing = standing;
  }
}

/** @throws HsmError `ERR_INVALID_CONFIG`; UnseenStatusError `ERR_BROKER_UNREACHABLE` */
export async function clusterStatus(
  configFile: string,
  { isQuick = false }: StatusOptions = {},
): Promise<ClusterStatus> {
  const { config, cluster, role } = await readMember(configFile);
  // The doctor, not the status, reports an invalid client.toml.
  const own =
    role === "client" ? await readClientConfig(configFile).catch(() => undefined) : undefined;
  const requestMs = (own ?? new ClientConfig()).timeoutMs;
  const greeted = await greetings(cluster.servers, greetMs);
  const servers = greeted.flatMap(({ server, absence }) => (absence === undefined ? [server] : []));
  const unseen = (cause: HsmError): UnseenStatusError => {
    const nodes = cluster.parties.map(({ name }) => ({ node: name, alive: false, refuses: false }));
    // No member can connect to a server whose certificate has expired.
    const isExpired =
      cause.cause !== undefined && explainFailure(cause.cause).kind === "server-certificate-dates";
    const seen = isExpired
      ? greeted.map(({ server }) => ({ server, absence: cause.message }))
      : greeted;
    return new UnseenStatusError(healthOf({ nodes, greetings: seen, isConnected: false }), cause);
  };
  // Do not try to connect: a frozen server would make that take too long.
  if (servers.length === 0) throw unseen(unreachableError(greeted));
  let member;
  try {
    member = await openMember(configFile, { servers, timeoutMs: greetMs });
  } catch (error) {
    if (!(error instanceof HsmError) || error.code !== "ERR_BROKER_UNREACHABLE") throw error;
    throw unseen(error);
  }
  try {
    return await collectStatus(member, greeted, {
      isQuick,
      requestMs,
      stateDirectory: own?.outboxDirectory,
      acceptKeyLoss: config.acceptKeyLoss,
      makesNoBackups: own !== undefined && own.backupDirectory === undefined,
    });
  } finally {
    await member.connection.close();
  }
}

function unreachableError(greeted: readonly Greeting[]): HsmError {
  const reasons = greeted.map(({ server, absence }) => `${server} (${absence})`);
  return new HsmError(
    "ERR_BROKER_UNREACHABLE",
    `cannot connect to NATS at ${reasons.join(", ")}; is nats-server running?`,
  );
}

interface Viewpoint {
  readonly isQuick: boolean;
  /** How far ahead a signing request expires. */
  readonly requestMs: number;
  /** Where a client keeps its snapshots. */
  readonly stateDirectory: string | undefined;
  readonly acceptKeyLoss: readonly string[] | undefined;
  readonly makesNoBackups: boolean;
}

/** What the asking member could find out. */
interface Observed {
  readonly greeted: readonly Greeting[];
  readonly isEveryServerUp: boolean;
  readonly nodes: readonly NodeStatus[];
  /** Of the nodes that are alive. */
  readonly reports: ReadonlyMap<string, NodeReport>;
  readonly blames: readonly BlameStatus[];
  readonly lives: KeyOverview | undefined;
  readonly streams: StreamsSeen;
  readonly endings: readonly string[];
  readonly retiredConsumers: readonly string[];
  readonly archives: readonly StatusFinding[];
  /** Undefined if they could not be read. */
  readonly receipts: Receipts | undefined;
  readonly agents: AgentsSeen;
  readonly isLimited: boolean;
}

async function observe(
  member: OpenMember,
  greeted: readonly Greeting[],
  { isQuick, stateDirectory }: Viewpoint,
): Promise<Observed> {
  const { connection, role } = member;
  const reader = new StreamReader(connection);
  const isEveryServerUp = greeted.every(({ absence }) => absence === undefined);
  const { heard, settled } = listen(member, isQuick && role !== "auditor");
  const receipts = new Receipts(member.cluster, reader);
  const [blames = [], lives, streams, endings, retiredConsumers, archives, agents] =
    await Promise.all([
      unlessUnreachable(blamesOf(member, reader)),
      unlessUnreachable(readKeys(member, reader, stateDirectory).then(overviewOf)),
      lookAtStreams(member, isEveryServerUp),
      certificateWarnings(member),
      notesOnRetiredConsumers(member),
      unlessUnreachable(findingsOfArchives(member.cluster, reader, Date.now(), receipts)),
      role === "operator" ? observeAgents(member.cluster, connection, greeted) : { findings: [] },
      settled,
    ]);
  nameReplicas(
    streams.views.flatMap(({ info }) => info?.cluster ?? []),
    greeted,
  );
  const isLed = (stream: string): boolean =>
    streams.views.some((one) => one.stream === stream && one.isLed);
  const isReadable = lives !== undefined && isLed(streamNames.requests);
  const reports = new Map(
    [...reportsOf(connection)].filter(([node, { boot }]) => heard.get(node)?.boots.has(boot)),
  );
  const nodes = await nodesOf(member, heard, reports, {
    isReadable,
    reader: isReadable && isLed(streamNames.shares) ? reader : undefined,
  });
  return {
    greeted,
    isEveryServerUp,
    nodes,
    reports,
    blames,
    lives,
    streams,
    endings,
    retiredConsumers,
    archives: archives ?? [],
    receipts: archives && receipts,
    agents,
    isLimited: await areSubscriptionsLimited(member),
  };
}

interface Verdict {
  readonly standing: Standing;
  readonly margins: readonly KeyMargin[];
  /** Those that `findingsOf` does not derive from the status itself. */
  readonly findings: readonly StatusFinding[];
}

function judge(
  { cluster, name, role }: OpenMember,
  observed: Observed,
  { requestMs, acceptKeyLoss }: Viewpoint,
): Verdict {
  const { greeted, isEveryServerUp, nodes, reports, blames, lives, streams } = observed;
  const factsWith = (correctionMs: number): NodeFacts[] =>
    nodes.map(({ node, alive, halted, lacks, lag, clockMs }) => {
      const offsetMs = clockMs === undefined ? undefined : clockMs - correctionMs;
      const isOut = isOutOfOrder(reports.get(node), offsetMs, requestMs);
      const refuses = halted !== undefined || isCulprit(node, blames) || isOut;
      return { node, alive, refuses, isFull: lacks === "room", lag };
    });
  const facts = factsWith(0);
  const leaving = leavingNodes(cluster).filter((node) => reports.has(node));
  const working = new Set([...facts.filter(isUsable).map(({ node }) => node), ...leaving]);
  const client = role === "client" ? name : undefined;
  const view = {
    cluster,
    reports,
    client,
    acceptKeyLoss,
    isWorking: (node: string) => working.has(node),
  };
  const shares = lives && sharesOf(lives.records, view);
  // This host's wrong clock is no reason to repair nodes or to restore keys.
  const ownOffsetMs = commonOffsetMs(nodes);
  const sound = factsWith(ownOffsetMs ?? 0).filter(isUsable);
  const isSound = (node: string): boolean => sound.some((one) => one.node === node);
  const advised =
    lives && ownOffsetMs !== undefined
      ? sharesOf(lives.records, { ...view, isWorking: isSound })
      : shares;
  const exclusion = exclusionOf(lives?.records ?? [], view);
  const faults = clusterFaultsOf(
    streams.views.flatMap(({ info }) => info ?? []),
    [...reports.values()],
    cluster.roster !== undefined,
  );
  const isDenied = (node: string): boolean =>
    ownFaults(reports.get(node)).some(({ code }) => code === "permission-denied");
  const isTokenEmpty =
    client !== undefined &&
    shares?.findings.some(({ code }) => code === "key-destroyed") === true &&
    !shares.margins.some(({ token }) => cluster.mayUse(client, token));
  const standing = healthOf({
    nodes: facts,
    leaving,
    greetings: greeted,
    isConnected: true,
    isDoubtful: observed.isLimited,
    keys: shares?.needs,
    streams: streams.views.map((one) => copiesOf(one, faults)),
    isUnheard: nodes.some(({ node, lacks }) => lacks === "streams" && !isDenied(node)),
    areBacklogsKnown: [...working].every((node) => reports.has(node)),
    isExcluded: exclusion !== undefined || isTokenEmpty || streams.denied.length > 0,
  });
  const findings = [
    ...(exclusion === undefined ? [] : [exclusion]),
    ...(observed.isLimited ? [subscriptionLimit] : []),
    ...findingsOfStreams(streams, faults, isEveryServerUp),
    ...observed.archives,
    ...observed.agents.findings,
    ...findingsOfMembers(nodes, view, requestMs),
    ...(ownOffsetMs === undefined ? [] : [ownClockFinding(ownOffsetMs)]),
    ...(advised?.findings ?? []),
    ...findingsOfGuards(cluster, lives?.records ?? []),
    ...(lives?.approvals.findings ?? []),
    ...(lives?.custody.warnings ?? []).map(
      (text) => ({ code: "restore-in-progress", text }) as const,
    ),
    ...observed.endings.map((text) => ({ code: "certificate-ends", text }) as const),
  ];
  return { standing, margins: shares?.margins ?? [], findings };
}

const subscriptionLimit: StatusFinding = {
  code: "permission-denied",
  text: "NATS allows fewer subscriptions than a node needs: remove max_subscriptions from server.conf, and restart the NATS servers",
};

function ownClockFinding(offsetMs: number): StatusFinding {
  const side = offsetMs > 0 ? "behind" : "ahead of";
  const text = `this host's clock is ${Math.round(Math.abs(offsetMs) / 1000)} s ${side} those of the nodes, which agree with each other: correct it with timedatectl set-ntp true`;
  return { code: "clock-off", text };
}

async function collectStatus(
  member: OpenMember,
  greeted: readonly Greeting[],
  viewpoint: Viewpoint,
): Promise<ClusterStatus> {
  const { connection, cluster, name, role } = member;
  const observed = await observe(member, greeted, viewpoint);
  const { nodes, blames, lives } = observed;
  const { standing, margins, findings: judged } = judge(member, observed, viewpoint);
  const streams = observed.streams.views.flatMap(({ info, lastsMs }) =>
    info ? [{ ...statusOf(info, lastsMs), ...unarchivedOf(info, cluster, observed.receipts) }] : [],
  );
  const server = connection.info?.version ?? "unknown";
  const found = { nodes, blames, server, ...(role === "client" ? {} : { streams }) };
  const olderShares = lives?.older ?? [];
  const findings = [
    ...findingsOf({ ...found, olderShares, standing, greetings: greeted }),
    ...judged,
  ];
  // Monitors read the exit code, which follows the warnings.
  if (standing.signing !== "works" && findings.length === 0) {
    const cause = lives === undefined ? "THSM_KEY cannot be read" : "not every key can sign";
    findings.push({ code: "no-signing", text: `${cause}: run thsm doctor` });
  }
  const guardedKeys = guardedKeysOf(cluster, lives?.records ?? []);
  const hasCustodians = (cluster.keys?.custodians.length ?? 0) > 0;
  const notes = [
    ...notesOf({ ...found, greetings: greeted }),
    ...(lives?.deletions ?? []),
    ...(lives?.proposals ?? []),
    ...(lives?.approvals.notes ?? []),
    ...(lives ? notesOnBackups(lives.custody, hasCustodians, viewpoint.makesNoBackups) : []),
    ...observed.retiredConsumers,
  ];
  return {
    version: 1,
    standing,
    time: new Date().toISOString(),
    seenBy: name,
    role,
    keys: lives?.counts ?? noKeys,
    margins,
    clusterDigest: clusterDigest(cluster),
    ...(cluster.roster && {
      roster: { version: cluster.roster.version, fingerprint: rosterFingerprint(cluster.roster) },
    }),
    olderShares,
    backups: lives?.custody.guards ?? [],
    ...(lives && guardedKeys.length > 0 && { guardedKeys, approvals: lives.approvals.zones }),
    ...found,
    ...(observed.agents.agents && { agents: observed.agents.agents }),
    warnings: findings.map(({ text }) => text),
    findings,
    notes,
  };
}

function isCulprit(node: string, blames: readonly BlameStatus[] = []): boolean {
  return blames.some((one) => one.node === node && one.verdict === "culprit");
}

/** Returns undefined if NATS does not answer, so that the rest of the status is still reported. */
async function unlessUnreachable<T>(answer: Promise<T>): Promise<T | undefined> {
  try {
    return await answer;
  } catch (error) {
    if (error instanceof HsmError && error.code === "ERR_BROKER_UNREACHABLE") return undefined;
    throw error;
  }
}

/** `isReadable`: THSM_REQ answers. `reader` is undefined unless THSM_SHARE does too. */
async function nodesOf(
  member: OpenMember,
  beats: ReadonlyMap<string, Heard>,
  reports: ReadonlyMap<string, NodeReport>,
  { isReadable, reader }: { isReadable: boolean; reader: StreamReader | undefined },
): Promise<NodeStatus[]> {
  const { cluster, role } = member;
  return await Promise.all(
    cluster.parties.map(async ({ name: node }): Promise<NodeStatus> => {
      const heard = beats.get(node);
      const report = reports.get(node);
      const [lag, latencyMs] = await Promise.all([
        role === "client" || !isReadable ? report?.lag : lagOf(member, node),
        reader === undefined ? undefined : unlessUnreachable(latencyOf(member, reader, node)),
      ]);
      return {
        node,
        alive: heard !== undefined,
        ...(heard === undefined ? {} : statusFromHeartbeats(heard)),
        ...(report === undefined ? {} : { clusterDigest: report.cluster }),
        // Release 0.3.0 reports the version 0.2.0, but is the first to send health reports.
        ...(report !== undefined && heard?.body.software === "0.2.0" ? { software: "0.3.0" } : {}),
        ...(lag === undefined ? {} : { lag }),
        ...(latencyMs === undefined ? {} : { latencyMs }),
      };
    }),
  );
}

/** Warns of certificates that expire soon: the member's own, and the servers', which nothing else monitors. */
async function certificateWarnings({ cluster, tls }: OpenMember): Promise<string[]> {
  if (tls === undefined) return [];
  const overdue = cluster.roster === undefined ? [] : overdueCertificate(tls.certFile);
  return (
    await Promise.all([overdue, expiringFiles(tls), expiringServers(cluster.servers, tls)])
  ).flat();
}

async function blamesOf({ cluster }: OpenMember, reader: StreamReader): Promise<BlameStatus[]> {
  const ledger = new Ledger(cluster);
  await readLedger(ledger, ledgerSubjects(cluster), reader);
  return cluster.parties.flatMap(({ name }) =>
    ledger.of(name).map(({ node, verdict, body, seq }) => {
      const { code, text, time, client: by, evidence = [] } = body;
      return { node, verdict, code, text, time, by, evidence, seq };
    }),
  );
}

const noKeys: Readonly<Record<KeyState, number>> = {
  proposed: 0,
  active: 0,
  abandoned: 0,
  destroyed: 0,
};

interface KeyOverview {
  readonly counts: Record<KeyState, number>;
  /** Most are outlines. */
  readonly records: readonly KeyRecord[];
  readonly deletions: readonly string[];
  readonly proposals: readonly string[];
  readonly older: readonly OlderShares[];
  readonly custody: KeyCustody;
  readonly approvals: Approvals;
}

function overviewOf(lives: KeyTracker): KeyOverview {
  const counts = { ...noKeys };
  const records = withNewestProofs(lives.table.outlines(needsRecord), (keyId) => lives.get(keyId));
  const older: OlderShares[] = [];
  for (const record of records) {
    const { keyId, label, state, dealing, others } = record;
    counts[state] += 1;
    if (state !== "active") continue;
    for (const one of others) {
      const nodes = one.state === "proposed" ? [] : nodesWithShare(one);
      if (nodes.length === 0) continue;
      const unconfirmed = unconfirmedNodes(dealing);
      const keeping = nodes.filter((node) => retentionOf(record, node, one.hash) !== undefined);
      const kept = keeping.length === 0 ? {} : { keeping };
      older.push({ keyId, label, epoch: one.epoch, nodes, unconfirmed, ...kept });
    }
  }
  const deletions = deletionNotesOf(records, (node) => lives.settingsOf(node)?.destroyDelaySeconds);
  const proposals = notesOnProposals(lives.rosters);
  return {
    counts,
    records,
    deletions,
    proposals,
    older,
    custody: custodyOf(records, Date.now()),
    approvals: approvalsOf(records, Date.now()),
  };
}

/** Uses the server's timestamps of both messages, so the members' clocks do not matter. */
async function latencyOf(
  { name, role }: OpenMember,
  reader: StreamReader,
  node: string,
): Promise<number | undefined> {
  if (role === "operator") return undefined;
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
    if (error instanceof HsmError && error.code !== "ERR_BROKER_UNREACHABLE") return undefined;
    throw error;
  }
}
