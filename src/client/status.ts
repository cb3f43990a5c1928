/**
 * @module The state of a cluster, as far as the asking member may see it: whether it signs, who is alive, who is
 * blamed, what room the streams have. Reads only, and has an answer also while everything is away.
 */
import {
  jetstreamManager,
  JetStreamApiCodes,
  JetStreamApiError,
  type StreamInfo,
} from "@nats-io/jetstream";
import { HsmError } from "../errors.js";
import type { Role } from "../identity/cluster.js";
import { endingFiles, endingServers } from "../streams/certificates.js";
import { greetings, type Greeting } from "../streams/greetings.js";
import { nodesWithShare, unconfirmedNodes } from "../keys/dealing.js";
import { retentionOf } from "../keys/destruction.js";
import type { KeyRecord, KeyState } from "../keys/key-life.js";
import { KeyLives } from "../keys/key-lives.js";
import { StreamReader } from "../streams/read.js";
import { lastsMs } from "../streams/room.js";
import { nodeConsumer } from "../streams/settings.js";
import { readShare } from "../streams/open.js";
import { allKeys, answeredSubject, streamNames } from "../streams/subjects.js";
import { Ledger, ledgerSubjects, readLedger } from "../evidence/ledger.js";
import { openMember, readMember, type OpenMember } from "../members/member.js";
import { standingOf, type Standing, type StreamCopies } from "./standing.js";
import { custodyOf, type KeyCustody, type KeyGuard } from "./status-backups.js";
import { listen, saidBy, type Heard } from "./status-beats.js";
import { deletionNotesOf } from "./status-deletions.js";
import { sharesOf } from "./status-shares.js";
import { notesOf, warningsOf } from "./status-warnings.js";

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
  /** Requests on the stream that it has not taken yet; only operators and auditors see it. */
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
  /** Shares of earlier dealings that are still there: who has k of one of them has the key. */
  readonly olderShares: readonly OlderShares[];
  /** Who can open keys without the nodes. */
  readonly backups: readonly KeyGuard[];
  /** Absent for a client, which may not see them. */
  readonly streams?: readonly StreamStatus[];
  /** What somebody should look at. */
  readonly warnings: readonly string[];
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
const answerMs = 3000;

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
  const { cluster } = await readMember(configFile);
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
    return await look(member, greeted, isQuick);
  } finally {
    await member.connection.close();
  }
}

function nobodyThere(greeted: readonly Greeting[]): HsmError {
  const reasons = greeted.map(({ server, absence }) => `${server} (${absence})`);
  return new HsmError(
    "ERR_BROKER_UNREACHABLE",
    `cannot connect to NATS at ${reasons.join(", ")}; is nats-server running?`,
  );
}

async function look(
  member: OpenMember,
  greeted: readonly Greeting[],
  isQuick: boolean,
): Promise<ClusterStatus> {
  const { connection, name, role } = member;
  const reader = new StreamReader(connection);
  const { heard: beats, gaps, settled } = listen(member, isQuick && role !== "auditor");
  const [blames, lives, infos, endings] = await Promise.all([
    unlessAway(blamesOf(member, reader)),
    unlessAway(keysOf(member, reader)),
    role === "client" ? undefined : infosOf(member),
    endingsOf(member),
    settled,
  ]);
  const nodes = await nodesOf(member, beats, lives === undefined ? undefined : reader);
  const shares = lives === undefined ? undefined : sharesOf(lives.records, gaps, member.cluster);
  const standing = standingOf({
    nodes: nodes.map(({ node, alive, halted, lacks, lag }) => ({
      node,
      alive,
      refuses: halted !== undefined || isCulprit(node, blames),
      isFull: lacks === "room",
      lag,
    })),
    greetings: greeted,
    isConnected: true,
    keys: shares?.needs,
    streams: infos?.map(copiesOf),
    isUnheard: nodes.some(({ lacks }) => lacks === "streams"),
  });
  const server = connection.info?.version ?? "unknown";
  const streams = infos?.flatMap(({ info }) => (info === undefined ? [] : [statusOf(info)]));
  const found = {
    nodes,
    blames: blames ?? [],
    server,
    ...(streams === undefined ? {} : { streams }),
  };
  const time = new Date().toISOString();
  const olderShares = lives?.older ?? [];
  const seen = { ...found, olderShares, standing, greetings: greeted };
  const custody = lives?.custody;
  const warnings = [
    ...warningsOf(seen),
    ...(shares?.warnings ?? []),
    ...(custody?.warnings ?? []),
    ...endings,
  ];
  const without = custody?.without ?? [];
  const notes = [
    ...notesOf({ ...found, greetings: greeted }),
    ...(lives?.deletions ?? []),
    ...(without.length === 0
      ? []
      : [`these keys have no backup, although other keys do: ${without.join(", ")}`]),
  ];
  const keys = lives?.counts ?? noKeys;
  return {
    version: 1,
    standing,
    time,
    seenBy: name,
    role,
    keys,
    olderShares,
    backups: custody?.guards ?? [],
    ...found,
    warnings,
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

/** @param reader undefined when the streams cannot be read */
async function nodesOf(
  member: OpenMember,
  beats: ReadonlyMap<string, Heard>,
  reader: StreamReader | undefined,
): Promise<NodeStatus[]> {
  const { cluster, role } = member;
  return await Promise.all(
    cluster.parties.map(async ({ name: node }): Promise<NodeStatus> => {
      const heard = beats.get(node);
      const [lag, latencyMs] = await Promise.all([
        role === "client" || reader === undefined ? undefined : lagOf(member, node),
        reader === undefined ? undefined : unlessAway(latencyOf(member, reader, node)),
      ]);
      return {
        node,
        alive: heard !== undefined,
        ...(heard === undefined ? {} : saidBy(heard)),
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

async function keysOf(
  { cluster }: OpenMember,
  reader: StreamReader,
): Promise<{
  counts: Record<KeyState, number>;
  records: KeyRecord[];
  deletions: string[];
  older: OlderShares[];
  custody: KeyCustody;
}> {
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

interface Looked {
  readonly stream: string;
  /** Absent when nobody answers for the stream, or there is none. */
  readonly info?: StreamInfo;
  readonly isMissing?: boolean;
}

async function infosOf({ connection }: OpenMember): Promise<Looked[]> {
  const manager = await jetstreamManager(connection, { checkAPI: false, timeout: answerMs });
  return await Promise.all(
    Object.values(streamNames).map(async (stream): Promise<Looked> => {
      try {
        return { stream, info: await manager.streams.info(stream) };
      } catch (error) {
        const isMissing =
          error instanceof JetStreamApiError && error.code === JetStreamApiCodes.StreamNotFound;
        return { stream, isMissing };
      }
    }),
  );
}

function statusOf({ config, state, cluster }: StreamInfo): StreamStatus {
  const away = cluster?.replicas?.flatMap(({ name, offline }) => (offline ? [name] : [])) ?? [];
  const { messages, bytes, first_ts: since } = state;
  const { name: stream, max_bytes: maxBytes } = config;
  const lasts = lastsMs({ bytes, maxBytes, since }, Date.now());
  const lasting = lasts === undefined ? {} : { lastsMs: lasts };
  return { stream, messages, bytes, maxBytes, ...lasting, away };
}

const nanosInMs = 1_000_000;
/** No message of ours is as short as what is left then. */
const shortest = 256;

function copiesOf({ stream, info, isMissing = false }: Looked): StreamCopies {
  if (info === undefined) return { stream, isMissing, isLed: false, replicas: [], isFull: false };
  const { cluster, config, state } = info;
  return {
    stream,
    isMissing,
    isLed: true,
    leader: cluster?.leader,
    replicas: (cluster?.replicas ?? []).map(({ name, current, offline, active }) => ({
      name,
      current,
      offline,
      silentMs: active / nanosInMs,
    })),
    isFull: config.max_bytes > 0 && state.bytes + shortest > config.max_bytes,
  };
}

async function lagOf({ connection }: OpenMember, node: string): Promise<number | undefined> {
  const manager = await jetstreamManager(connection, { checkAPI: false, timeout: answerMs });
  try {
    const info = await manager.consumers.info(streamNames.requests, nodeConsumer(node));
    return info.num_pending + info.num_ack_pending;
  } catch {
    return undefined;
  }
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
