/**
 * @module Computes the first line of `thsm status`: whether signing works, and how many more failures it
 * tolerates. Pure.
 */
import { addressOf, type Greeting } from "../../streams/connection/greetings.js";
import type { DealingRecord } from "../../keys/dealing.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { majorityOf } from "../../util/threshold.js";
import { isBehind, isUsable, type NodeFacts } from "../../client/keys/margins.js";

/** How many nodes or servers exist, how many work, and how many of those are spare. */
export interface Reserve {
  readonly total: number;
  /** How many work. Absent if unknown, like `needed` and `spare`. */
  readonly present?: number;
  readonly needed?: number;
  /** How many more may fail before signing stops. A negative value is the number that are missing. */
  readonly spare?: number;
  readonly away: readonly string[];
}

export interface NodeReserve extends Reserve {
  /** Nodes that are running but do not sign, because they refuse or are culprits. */
  readonly refusing: readonly string[];
  /** Nodes whose disk is full. */
  readonly full: readonly string[];
  /** Nodes that must read a backlog of old requests before they answer new ones. */
  readonly behind: readonly string[];
}

export interface ServerReserve extends Reserve {
  /** Servers that are still catching up with a stream. */
  readonly behind: readonly string[];
  /** Servers that run but store nothing, because JetStream shuts down when the disk is full. */
  readonly stopped: readonly string[];
  /** Servers whose copy of a stream is damaged. Absent if there are none. */
  readonly damaged?: readonly string[];
  /** Streams that have no leader, and so accept no messages. */
  readonly leaderless: readonly string[];
  /** Streams that were never created, or were deleted. */
  readonly missing: readonly string[];
  /** Streams that have reached their limit. */
  readonly full: readonly string[];
  /** Streams whose settings make them refuse messages. Absent if there are none. */
  readonly misconfigured?: readonly string[];
}

export interface Standing {
  /** `partly`: only some keys can sign. `unknown`: NATS did not admit the asking member, or a fault may stop signing. */
  readonly signing: "works" | "partly" | "fails" | "unknown";
  /** A one-line summary for the person on call. */
  readonly summary: string;
  /** The first step to take, with its fault and its host. Absent if there is no warning. The wording may change. */
  readonly next?: string;
  readonly nodes: NodeReserve;
  readonly servers: ServerReserve;
}

type Sharing = Pick<DealingRecord, "threshold" | "parties" | "holders">;

/** What an active key needs. */
export interface KeyNeeds {
  readonly threshold: number;
  readonly holders: readonly string[];
}

/** A replica of a stream, as its leader sees it. */
export interface Replica {
  readonly name: string;
  readonly current: boolean;
  readonly offline: boolean;
  /** The time since the leader last heard from it. */
  readonly silentMs: number;
}

export interface StreamCopies {
  readonly stream: string;
  /** There is no such stream. */
  readonly isMissing: boolean;
  /** Whether the stream has a leader, or is on a standalone server that answers. */
  readonly isLed: boolean;
  /** Absent on a standalone server, and while there is no leader. */
  readonly leader?: string | undefined;
  readonly replicas: readonly Replica[];
  readonly isFull: boolean;
  /** Its settings make it refuse messages. */
  readonly isMisconfigured?: boolean;
}

export interface Facts {
  readonly nodes: readonly NodeFacts[];
  /** Replaced nodes that still sign. */
  readonly leaving?: readonly string[];
  readonly greetings: readonly Greeting[];
  /** Whether NATS admitted the asking member. If not, `nodes`, `keys` and `streams` are meaningless. */
  readonly isConnected: boolean;
  /** Undefined when the key directory cannot be read. */
  readonly keys?: readonly KeyNeeds[] | undefined;
  /** Undefined if the asking member may not inspect the streams. */
  readonly streams?: readonly StreamCopies[] | undefined;
  readonly damaged?: readonly string[] | undefined;
  /** A node reports that a stream does not accept its messages. */
  readonly isUnheard?: boolean;
  /**
   * Every working node would report it if too many of its answers were waiting for THSM_SHARE. Until then, clients
   * receive answers directly, even if that stream stores none.
   */
  readonly areBacklogsKnown?: boolean;
  /** The asking client has no token, has lost all its keys, or lacks a NATS permission that signing needs. */
  readonly isExcluded?: boolean;
  /** A limit of NATS may keep nodes from signing without their noticing it. */
  readonly isDoubtful?: boolean;
}

/** A leader hears from each replica every second. */
const silenceMs = 5000;
/** A client returns a signature only after it has stored the request and the result. */
const vital: readonly string[] = [streamNames.requests, streamNames.audit];

export function healthOf(facts: Facts): Standing {
  const nodes = nodesOf(facts);
  const servers = serversOf(facts);
  const signing = signingOf(facts, servers);
  const verdict =
    signing === "partly"
      ? `SIGNING WORKS WITH ${usableKeys(facts)} OF ${facts.keys?.length} KEYS`
      : verdicts[signing];
  return { signing, summary: `${verdict}; ${reservesText({ nodes, servers })}`, nodes, servers };
}

const verdicts = {
  works: "SIGNING WORKS",
  fails: "NO SIGNING",
  unknown: "CANNOT SEE WHETHER SIGNING WORKS",
};

export function withVerdict(
  standing: Standing,
  signing: "fails" | "unknown",
  reason: string,
): Standing {
  return {
    ...standing,
    signing,
    summary: `${verdicts[signing]}; ${reservesText(standing)}; ${reason}`,
  };
}

function reservesText({ nodes, servers }: Pick<Standing, "nodes" | "servers">): string {
  return `nodes: ${nodesText(nodes)}; NATS servers: ${serversText(servers)}`;
}

function signingOf(facts: Facts, servers: ServerReserve): Standing["signing"] {
  const { greetings, isConnected, keys, nodes } = facts;
  const greeting = greetings.filter(({ absence }) => absence === undefined).length;
  if (greeting === 0) return "fails";
  if (!isConnected) return "unknown";
  const { leaderless, missing, full, misconfigured = [] } = servers;
  const refusing = new Set([...missing, ...full, ...misconfigured]);
  const isBlocked =
    facts.isExcluded === true ||
    leaderless.includes(streamNames.shares) ||
    (keys === undefined && [...missing, ...leaderless].includes(streamNames.keys)) ||
    vital.some((one) => refusing.has(one) || leaderless.includes(one)) ||
    (refusing.has(streamNames.shares) && facts.areBacklogsKnown !== true);
  // A lagging server still votes. A leader may not have noticed yet that it has lost its majority.
  const { total, away, stopped } = servers;
  const isMinority = total - away.length - stopped.length < majorityOf(total);
  if (isBlocked || isMinority) return "fails";
  if (keys === undefined || facts.isDoubtful === true) return "unknown";
  if (keys.length === 0) return nodes.some(isUsable) ? "works" : "fails";
  const usable = usableKeys(facts);
  if (usable === keys.length) return "works";
  return usable === 0 ? "fails" : "partly";
}

export function needsOf({ threshold, parties, holders }: Sharing): KeyNeeds {
  return { threshold, holders: holders.flatMap((party) => parties[party - 1] ?? []) };
}

/** For each key, the number of usable holders beyond its threshold. */
function margins({
  keys = [],
  nodes,
  leaving = [],
}: Pick<Facts, "keys" | "nodes" | "leaving">): { needed: number; spare: number }[] {
  const usable = new Set([...nodes.filter(isUsable).map(({ node }) => node), ...leaving]);
  return keys.map(({ threshold, holders }) => ({
    needed: threshold,
    spare: holders.filter((node) => usable.has(node)).length - threshold,
  }));
}

function usableKeys(facts: Facts): number {
  return margins(facts).filter(({ spare }) => spare >= 0).length;
}

function nodesOf(facts: Facts): NodeReserve {
  const { nodes, isConnected } = facts;
  const total = nodes.length;
  if (!isConnected) return { total, away: [], refusing: [], full: [], behind: [] };
  const [worst] = margins(facts).toSorted((a, b) => a.spare - b.spare);
  return {
    total,
    present: nodes.filter(isUsable).length,
    ...worst,
    away: nodes.filter(({ alive }) => !alive).map(({ node }) => node),
    refusing: nodes.filter(({ alive, refuses }) => alive && refuses).map(({ node }) => node),
    full: nodes.filter(({ isFull }) => isFull === true).map(({ node }) => node),
    behind: nodes.filter(isBehind).map(({ node }) => node),
  };
}

function serversOf({
  greetings,
  streams = [],
  isUnheard = false,
  damaged = [],
}: Facts): ServerReserve {
  const absent = greetings.filter(({ absence }) => absence !== undefined);
  const copies = streams.flatMap(({ replicas }) => replicas);
  const names = [
    ...streams.flatMap(({ leader }) => leader ?? []),
    ...copies.map(({ name }) => name),
  ];
  // Only a leader hears from the copies. A server without one reports all of them as silent, including its own.
  const watched = streams.flatMap(({ leader, replicas }) => (leader ? replicas : []));
  const away: string[] = [];
  const behind: string[] = [];
  const stopped: string[] = [];
  for (const name of [...new Set(names)].toSorted()) {
    if (damaged.includes(name)) continue;
    const own = watched.filter((one) => one.name === name);
    const isOffline = copies.some((one) => one.name === name && one.offline);
    const isSilent = own.some(({ current, silentMs }) => !current && silentMs > silenceMs);
    const greeting = greetings.find((one) => one.name === name);
    // cluster.toml need not list every server. An unlisted one counts as up unless there is a sign that it is
    // down.
    if (greeting === undefined) {
      if (absent.length > 0 || isSilent || isOffline) away.push(name);
    } else if (isSilent || greeting.hasJetStream === false) {
      stopped.push(name);
    } else if (own.some(({ current }) => !current)) {
      behind.push(name);
    }
  }
  // Without a leader the server names are unknown, so use their addresses.
  for (const { server, absence, hasJetStream } of names.length === 0 ? greetings : []) {
    if (absence !== undefined) away.push(addressOf(server));
    else if (hasJetStream === false) stopped.push(addressOf(server));
  }
  const all =
    names.length === 0 ? greetings.map(({ server }) => addressOf(server)) : [...new Set(names)];
  const full = streams.filter(({ isFull }) => isFull).map(({ stream }) => stream);
  const missing = streams.filter(({ isMissing }) => isMissing).map(({ stream }) => stream);
  const misconfigured = streams.filter((one) => one.isMisconfigured).map(({ stream }) => stream);
  const isExplained =
    away.length + stopped.length + full.length + missing.length + misconfigured.length > 0;
  // A standalone server has no leader to notice that it stores nothing, and still serves what it stored before.
  if (isUnheard && all.length === 1 && !isExplained) stopped.push(...all);
  const total = all.length;
  const unfit = [...away, ...behind, ...stopped];
  const present = Math.max(
    0,
    total - unfit.length - damaged.filter((name) => !unfit.includes(name)).length,
  );
  const needed = majorityOf(total);
  return {
    total,
    present,
    needed,
    spare: present - needed,
    away,
    behind,
    stopped,
    ...(damaged.length === 0 ? {} : { damaged }),
    leaderless: streams
      .filter(({ isLed, isMissing }) => !isLed && !isMissing)
      .map(({ stream }) => stream),
    missing,
    full,
    ...(misconfigured.length === 0 ? {} : { misconfigured }),
  };
}

function nodesText({ refusing, full, behind, ...reserve }: NodeReserve): string {
  return [
    reserveText(reserve),
    ...list("refusing", refusing),
    ...list("disk full", full),
    ...list("behind", behind),
  ].join(", ");
}

function serversText({
  behind,
  stopped,
  damaged = [],
  leaderless,
  missing,
  full,
  misconfigured = [],
  ...reserve
}: ServerReserve): string {
  return [
    reserveText(reserve),
    ...list("behind", behind),
    ...list("storing nothing, as after a full disk", stopped),
    ...list("damaged", damaged),
    ...list("without a leader", leaderless),
    ...list("without the streams", missing),
    ...list("full", full),
    ...list("misconfigured", misconfigured),
  ].join(", ");
}

function reserveText({ total, present, needed = 0, spare, away }: Reserve): string {
  if (present === undefined) return `state of all ${total} unknown`;
  const reserve =
    spare === undefined ? [] : [spare < 0 ? `${needed} needed` : `${spare || "none"} may fail`];
  return [`${present} of ${total} work`, ...reserve, ...list("away", away)].join(", ");
}

function list(what: string, names: readonly string[]): string[] {
  return names.length === 0 ? [] : [`${what}: ${names.join(" ")}`];
}
