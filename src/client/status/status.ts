/**
 * @module The state of a cluster, as far as the asking member may see it: whether it signs, who is alive, who is
 * blamed, what room the streams have. Reads only, and has an answer also while everything is away.
 */
import { HsmError } from "../../errors.js";
import type { Role } from "../../identity/cluster.js";
import { endingFiles, endingServers } from "../../streams/certificates.js";
import { greetings, type Greeting } from "../../streams/greetings.js";
import { nodesWithShare, unconfirmedNodes } from "../../keys/dealing.js";
import { retentionOf } from "../../keys/destruction.js";
import type { KeyRecord, KeyState } from "../../keys/key-life.js";
import { KeyLives } from "../../keys/key-lives.js";
import { StreamReader } from "../../streams/read.js";
import { clusterDigest } from "../../streams/cluster-digest.js";
import { reportsOf } from "../../streams/heartbeats.js";
import type { NodeReport } from "../../streams/beats.js";
import { readShare } from "../../streams/open.js";
import { allKeys, answeredSubject, streamNames } from "../../streams/subjects.js";
import { Ledger, ledgerSubjects, readLedger } from "../../evidence/ledger.js";
import { openMember, readMember, type OpenMember } from "../../members/member.js";
import { commonOffsetMs } from "../clocks.js";
import { ClientConfig, readClientConfig } from "../config.js";
import { isOutOfOrder, ownFaults, type KeyMargin } from "./margins.js";
import { isUsable, standingOf, type NodeFacts, type Standing } from "./health.js";
import { custodyOf, type KeyCustody, type KeyGuard } from "./backups.js";
import { listen, saidBy, type Heard } from "./heartbeats.js";
import { deletionNotesOf } from "./deletions.js";
import type { StatusFinding } from "./findings.js";
import { exclusionOf, findingsOfMembers } from "./members.js";
import { sharesOf } from "./shares.js";
import {
  clusterFaultsOf,
  copiesOf,
  findingsOfStreams,
  lagOf,
  lookAtStreams,
  notesOnRetiredConsumers,
  statusOf,
  type StreamsSeen,
} from "./streams.js";
import { findingsOf, notesOf } from "./warnings.js";

export interface NodeStatus {
  readonly node: string;
  /** Whether a heartbeat was heard while this looked. */
  readonly alive: boolean;
  readonly boot?: string;
  /** Beats since it started: about seconds. */
  readonly beat?: number;
  /** Inputs that wait in the node. */
  readonly queued?: number;
  readonly activeKeys?: number;
  /** Version of its software. */
  readonly software?: string;
  /** Signature shares made since it started, and a second while this looked. */
  readonly signed?: number;
  readonly sharesPerSecond?: number;
  /** Two processes beat in its name. */
  readonly isTwice?: true;
  /** Why it refuses to sign anything. */
  readonly halted?: string;
  /** What it waits for: room on its disk, or a stream that takes what it says. */
  readonly lacks?: "room" | "streams";
  /** What the node's clock says less ours, the way of the message included. */
  readonly clockMs?: number;
  /** A digest of the members and tokens in its cluster.toml. Absent for releases up to 0.2.0. */
  readonly clusterDigest?: string;
  /** Requests in the stream that it has not processed yet. A client gets this figure from the node. */
  readonly lag?: number;
  /** How long its newest answer to this client, or an auditor to any, took from stream to stream. */
  readonly latencyMs?: number;
}

export interface BlameStatus {
  readonly node: string;
  readonly verdict: "culprit" | "suspect";
  readonly code: string;
  readonly text: string;
  readonly time: string;
  readonly by: string;
  /** Hashes of the messages that show it. */
  readonly evidence: readonly string[];
  /** Entry of THSM_AUDIT that carries them. */
  readonly seq: number;
}

/** Of a key that was dealt anew. */
export interface OlderShares {
  readonly keyId: string;
  readonly label: string;
  readonly epoch: number;
  readonly nodes: readonly string[];
  /** Nodes for whom these wait: they have not confirmed their newest shares. */
  readonly unconfirmed: readonly string[];
  /** Those of `nodes` that keep the share on purpose, for their deletion delay or until `thsm node erase`. */
  readonly keeping?: readonly string[];
}

export interface StreamStatus {
  readonly stream: string;
  readonly messages: number;
  readonly bytes: number;
  readonly maxBytes: number;
  /** Until it is full if it goes on growing as so far; absent while nobody can say. */
  readonly lastsMs?: number;
  /** NATS servers that should have a copy and are away. */
  readonly away?: readonly string[];
}

export interface ClusterStatus {
  readonly version: 1;
  /** Whether signing works, and what is missing for the next fault. */
  readonly standing: Standing;
  readonly time: string;
  readonly seenBy: string;
  readonly role: Role;
  readonly server: string;
  readonly nodes: readonly NodeStatus[];
  readonly blames: readonly BlameStatus[];
  /** State → how many keys. */
  readonly keys: Readonly<Record<KeyState, number>>;
  /** One entry for each active key. */
  readonly margins: readonly KeyMargin[];
  /** A digest of the members and tokens in this host's cluster.toml, to compare with each node's. */
  readonly clusterDigest: string;
  /** Shares of earlier dealings that are still there: who has k of one of them has the key. */
  readonly olderShares: readonly OlderShares[];
  /** Who can open keys without the nodes. */
  readonly backups: readonly KeyGuard[];
  /** Absent for a client, which may not see them. */
  readonly streams?: readonly StreamStatus[];
  /** What somebody should look at. */
  readonly warnings: readonly string[];
  /** The same warnings in the same order, with their codes. Never empty unless every key can sign. */
  readonly findings: readonly StatusFinding[];
  /** What is good to know, and no reason for an alarm. */
  readonly notes: readonly string[];
}

export interface StatusOptions {
  /**
   * Asks the nodes to beat now, which saves two seconds; auditors cannot. The copy of a node that answers much later than
   * all nodes is not noticed then.
   */
  readonly isQuick?: boolean;
}

const greetMs = 3000;

/** No server lets the asking member in. What shows all the same is in `standing`. */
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
  const { cluster, role } = await readMember(configFile);
  const requestMs = await requestMsOf(configFile, role);
  const greeted = await greetings(cluster.servers, greetMs);
  const servers = greeted.flatMap(({ server, absence }) => (absence === undefined ? [server] : []));
  const unseen = (cause: HsmError): UnseenStatusError => {
    const nodes = cluster.parties.map(({ name }) => ({ node: name, alive: false, refuses: false }));
    return new UnseenStatusError(
      standingOf({ nodes, greetings: greeted, isConnected: false }),
      cause,
    );
  };
  // Connecting to one that is frozen would take longer than anybody waits.
  if (servers.length === 0) throw unseen(nobodyThere(greeted));
  let member;
  try {
    member = await openMember(configFile, { servers, timeoutMs: greetMs });
  } catch (error) {
    if (!(error instanceof HsmError) || error.code !== "ERR_BROKER_UNREACHABLE") throw error;
    throw unseen(error);
  }
  try {
    return await look(member, greeted, { isQuick, requestMs });
  } finally {
    await member.connection.close();
  }
}

/** How far ahead a signing request expires. The doctor, not the status, reports an invalid client.toml. */
async function requestMsOf(configFile: string, role: Role): Promise<number> {
  const own =
    role === "client" ? await readClientConfig(configFile).catch(() => undefined) : undefined;
  return (own ?? new ClientConfig()).timeoutMs;
}

function nobodyThere(greeted: readonly Greeting[]): HsmError {
  const reasons = greeted.map(({ server, absence }) => `${server} (${absence})`);
  return new HsmError(
    "ERR_BROKER_UNREACHABLE",
    `cannot connect to NATS at ${reasons.join(", ")}; is nats-server running?`,
  );
}

/** What the asking member could find out. */
interface Observed {
  readonly greeted: readonly Greeting[];
  readonly isEveryServerUp: boolean;
  readonly nodes: readonly NodeStatus[];
  /** Of the nodes that are alive. */
  readonly reports: ReadonlyMap<string, NodeReport>;
  readonly blames: readonly BlameStatus[];
  readonly lives: Lives | undefined;
  readonly streams: StreamsSeen;
  readonly endings: readonly string[];
  readonly retiredConsumers: readonly string[];
}

async function observe(
  member: OpenMember,
  greeted: readonly Greeting[],
  isQuick: boolean,
): Promise<Observed> {
  const { connection, role } = member;
  const reader = new StreamReader(connection);
  const isEveryServerUp = greeted.every(({ absence }) => absence === undefined);
  const { heard, settled } = listen(member, isQuick && role !== "auditor");
  const [blames = [], lives, streams, endings, retiredConsumers] = await Promise.all([
    unlessAway(blamesOf(member, reader)),
    unlessAway(keysOf(member, reader)),
    lookAtStreams(member, isEveryServerUp),
    endingsOf(member),
    notesOnRetiredConsumers(member),
    settled,
  ]);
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
  requestMs: number,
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
  const working = new Set(facts.filter(isUsable).map(({ node }) => node));
  const client = role === "client" ? name : undefined;
  const view = { cluster, reports, client, isWorking: (node: string) => working.has(node) };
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
  const faults = clusterFaultsOf(streams.views, [...reports.values()]);
  const isDenied = (node: string): boolean =>
    ownFaults(reports.get(node)).some(({ code }) => code === "permission-denied");
  const standing = standingOf({
    nodes: facts,
    greetings: greeted,
    isConnected: true,
    keys: shares?.needs,
    streams: streams.views.map((one) => copiesOf(one, faults)),
    isUnheard: nodes.some(({ node, lacks }) => lacks === "streams" && !isDenied(node)),
    areBacklogsKnown: [...working].every((node) => reports.has(node)),
    isExcluded: exclusion !== undefined || streams.denied.length > 0,
  });
  const findings = [
    ...(exclusion === undefined ? [] : [exclusion]),
    ...findingsOfStreams(streams, faults, isEveryServerUp),
    ...findingsOfMembers(nodes, view, requestMs),
    ...(ownOffsetMs === undefined ? [] : [ownClockFinding(ownOffsetMs)]),
    ...(advised?.findings ?? []),
    ...(lives?.custody.warnings ?? []).map(
      (text) => ({ code: "restore-in-progress", text }) as const,
    ),
    ...observed.endings.map((text) => ({ code: "certificate-ends", text }) as const),
  ];
  return { standing, margins: shares?.margins ?? [], findings };
}

function ownClockFinding(offsetMs: number): StatusFinding {
  const side = offsetMs > 0 ? "behind" : "ahead of";
  const text = `this host's clock is ${Math.round(Math.abs(offsetMs) / 1000)} s ${side} those of the nodes, which agree with each other: correct it with timedatectl set-ntp true`;
  return { code: "clock-off", text };
}

async function look(
  member: OpenMember,
  greeted: readonly Greeting[],
  { isQuick, requestMs }: { readonly isQuick: boolean; readonly requestMs: number },
): Promise<ClusterStatus> {
  const { connection, cluster, name, role } = member;
  const observed = await observe(member, greeted, isQuick);
  const { nodes, blames, lives } = observed;
  const { standing, margins, findings: judged } = judge(member, observed, requestMs);
  const streams = observed.streams.views.flatMap(({ info }) => (info ? [statusOf(info)] : []));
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
  const without = lives?.custody.without ?? [];
  const notes = [
    ...notesOf({ ...found, greetings: greeted }),
    ...(lives?.deletions ?? []),
    ...(without.length === 0
      ? []
      : [`these keys have no backup, although other keys do: ${without.join(", ")}`]),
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
    olderShares,
    backups: lives?.custody.guards ?? [],
    ...found,
    warnings: findings.map(({ text }) => text),
    findings,
    notes,
  };
}

function isCulprit(node: string, blames: readonly BlameStatus[] = []): boolean {
  return blames.some((one) => one.node === node && one.verdict === "culprit");
}

/** What NATS does not answer is missing, and the rest is told all the same. */
async function unlessAway<T>(answer: Promise<T>): Promise<T | undefined> {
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
        reader === undefined ? undefined : unlessAway(latencyOf(member, reader, node)),
      ]);
      return {
        node,
        alive: heard !== undefined,
        ...(heard === undefined ? {} : saidBy(heard)),
        ...(report === undefined ? {} : { clusterDigest: report.cluster }),
        ...(lag === undefined ? {} : { lag }),
        ...(latencyMs === undefined ? {} : { latencyMs }),
      };
    }),
  );
}

/** Certificates that end soon: the member's own, and those of the servers, where no process of ours looks. */
async function endingsOf({ cluster, tls }: OpenMember): Promise<string[]> {
  if (tls === undefined) return [];
  return (await Promise.all([endingFiles(tls), endingServers(cluster.servers, tls)])).flat();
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

interface Lives {
  readonly counts: Record<KeyState, number>;
  readonly records: readonly KeyRecord[];
  readonly deletions: readonly string[];
  readonly older: readonly OlderShares[];
  readonly custody: KeyCustody;
}

async function keysOf({ cluster }: OpenMember, reader: StreamReader): Promise<Lives> {
  // A node's one-time key concerns who deals to it, and no rule: these are two in five of a key's events.
  const lives = new KeyLives(cluster, { needs: (type) => type !== "ready" });
  const last = await reader.lastSeq(streamNames.keys, allKeys);
  for await (const entry of reader.replay(streamNames.keys, 1, last)) {
    try {
      if ("message" in entry) lives.apply(entry.message);
    } catch (error) {
      // What is against the rules changes no key; the audit tells of it.
      if (!(error instanceof HsmError)) throw error;
    }
  }
  const counts = { ...noKeys };
  const records = [...lives.all()];
  const older: OlderShares[] = [];
  for (const record of records) {
    const { keyId, label, state, dealing, others } = record;
    counts[state] += 1;
    if (state !== "active") continue;
    const unconfirmed = unconfirmedNodes(dealing);
    for (const one of others) {
      const nodes = one.state === "proposed" ? [] : nodesWithShare(one);
      if (nodes.length === 0) continue;
      const keeping = nodes.filter((node) => retentionOf(record, node, one.hash) !== undefined);
      const kept = keeping.length === 0 ? {} : { keeping };
      older.push({ keyId, label, epoch: one.epoch, nodes, unconfirmed, ...kept });
    }
  }
  const deletions = deletionNotesOf(records, (node) => lives.settingsOf(node)?.destroyDelaySeconds);
  return { counts, records, deletions, older, custody: custodyOf(records, Date.now()) };
}

/** By the server's own times of both messages: no clock but its is asked. */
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
    // The next one may have come to its seat.
    if (request === undefined || request.hash !== readShare(answer).request) return undefined;
    return Date.parse(answer.time) - Date.parse(request.time);
  } catch (error) {
    if (error instanceof HsmError && error.code !== "ERR_BROKER_UNREACHABLE") return undefined;
    throw error;
  }
}
