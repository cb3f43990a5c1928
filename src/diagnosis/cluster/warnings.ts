/** @module Derives the warnings and notes of `thsm status` from the collected state. */
import { unprovenAdvice } from "../../keys/settlement.js";
import { addressOf, type Greeting } from "../../streams/connection/greetings.js";
import { knownVulnerabilities } from "../../streams/connection/server-versions.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { compareClocks, commonOffsetMs } from "../../client/clocks.js";
import type { Standing } from "./health.js";
import type { StatusFinding, WarningCode } from "../findings.js";
import {
  type ClusterStatus,
  type NodeStatus,
  type OlderShares,
  type StreamStatus,
} from "./types.js";
import { isBehind } from "../../client/keys/margins.js";
import { keyText } from "../../util/key-groups.js";
import { dayMs } from "../../util/durations.js";
import { isRotated } from "../../streams/layout/eviction.js";
import { alarmShare } from "./streams.js";

const fullWarningMs = 14 * dayMs;
/** Far above the 15 % at which a segment is due. */
const unarchivedShare = 0.5;

interface ServerView {
  readonly standing?: Standing;
  readonly greetings?: readonly Greeting[];
  /** This host has the servers' addresses from a bundle, which may be outdated. */
  readonly takesBundles?: boolean;
  /** A client may not ask NATS about the streams. */
  readonly isClient?: boolean;
}

export function movedAdvice(host: string): string {
  return `If a server has a new address, run thsm join --settings on ${host}, with a new bundle from thsm cluster bundle. Otherwise run thsm doctor`;
}

/** The warnings that follow from the state of the servers, nodes and streams. */
export function findingsOf({
  nodes,
  blames,
  streams = [],
  olderShares = [],
  standing,
  greetings = [],
  takesBundles = false,
  isClient = false,
}: Pick<ClusterStatus, "nodes" | "blames" | "streams"> &
  Partial<Pick<ClusterStatus, "olderShares">> &
  ServerView): StatusFinding[] {
  const isLast = standing?.servers.spare === 0;
  const away = [...new Set(streams.flatMap((one) => one.away ?? []))];
  // A server that the others miss too is down.
  const advice = takesBundles && away.length === 0 ? `. ${movedAdvice("this host")}` : "";
  return [
    ...greetings.flatMap(({ server, absence }) =>
      absence === undefined
        ? []
        : ofServers("server-away", [addressOf(server)], `is unreachable: ${absence}${advice}`),
    ),
    ...(standing === undefined ? [] : findingsOfServers(standing.servers, isClient)),
    ...nodeChecks.flatMap(([code, textOf]) =>
      nodes.flatMap((one): StatusFinding[] => {
        const text = textOf(one);
        return text === false ? [] : [{ code, node: one.node, text }];
      }),
    ),
    ...findingsOfSealing(nodes),
    ...blames.map(({ node, verdict, code }): StatusFinding => {
      return { code: "node-blamed", node, text: `node ${node} is a ${verdict} (${code})` };
    }),
    ...olderShares.flatMap((one) =>
      warningsOfOlder(one, nodes).map(
        (text) => ({ code: "older-shares", text, keys: [one.keyId] }) as const,
      ),
    ),
    ...ofServers(
      "server-away",
      away,
      `is down or unreachable${isLast ? ": signing stops if one more server fails" : ""}`,
    ),
    ...streams.flatMap(findingsOfUsage),
    ...streams.flatMap(findingsOfUnarchived),
  ];
}

function findingsOfUnarchived({ stream, evicts, lost, unarchived }: StreamStatus): StatusFinding[] {
  const fraction = unarchived?.fraction ?? 0;
  const remedy = "run thsm audit archive --now on each archiving auditor";
  if (lost !== undefined)
    return coded("entries-lost", [
      `${stream} has lost ${lost} entries that no archive has, and evicts more: ${remedy} (docs/operate/audit.md, “After a gap”)`,
    ]);
  const text = `${stream} is ${Math.floor(100 * fraction)} % full of entries that are not archived, and ${evicts === true ? "evicts them" : "stops signing"} at 100 %: ${remedy}`;
  return coded("archive-behind", fraction < unarchivedShare ? [] : [text]);
}

/** A replacement, a reverted disk or an emptied data directory gives a node a plain secret. */
function findingsOfSealing(nodes: readonly NodeStatus[]): StatusFinding[] {
  if (!nodes.some(({ isSealed }) => isSealed)) return [];
  return nodes.flatMap(({ node, isSealed }) => {
    const text = `node ${node} is not sealed, although other nodes are: run thsm node seal there, and then refresh the keys (docs/operate/sealing.md)`;
    return isSealed === false ? { code: "sealing-mixed", node, text } : [];
  });
}

function findingsOfUsage({
  stream,
  bytes,
  maxBytes,
  evicts,
  unarchived,
  lastsMs = Infinity,
}: StreamStatus): StatusFinding[] {
  if (evicts === true || maxBytes <= 0) return [];
  // Trimming makes room in an archived stream, and THSM_KEY has a forecast of its own.
  const isDue = lastsMs < fullWarningMs && unarchived === undefined && isRotated(stream);
  if (bytes < alarmShare * maxBytes && !isDue) return [];
  const forecast = isDue ? `, and will be full in ${Math.floor(lastsMs / dayMs)} days` : "";
  const effect =
    stream === streamNames.keys
      ? ": once a new key would take it above 90 %, a rollover will stop its zone"
      : "";
  const text = `${stream} is ${Math.floor((100 * bytes) / maxBytes)} % full${forecast}${effect}`;
  return [{ code: "stream-filling", text, streams: [stream] }];
}

/** `serverMs`: how far the clocks of the streams' servers are ahead. Offsets up to `limitMs` are no finding. */
export function findingsOfClocks(
  nodes: readonly Pick<NodeStatus, "node" | "clockMs">[],
  serverMs: readonly number[],
  limitMs: number,
): StatusFinding[] {
  const code = "clock-off";
  const [commonMs, [offMs]] = [
    commonOffsetMs(nodes, limitMs),
    serverMs.filter((ms) => Math.abs(ms) > limitMs),
  ];
  if (commonMs !== undefined) {
    const text = `this host's clock is ${side(commonMs)} those of the nodes, which agree with each other: correct it with timedatectl set-ntp true`;
    return [{ code, text }];
  }
  const ofNodes = nodes.flatMap(({ node, clockMs = 0 }): StatusFinding[] =>
    Math.abs(clockMs) > limitMs ? [{ code, node, text: compareClocks(node, clockMs) }] : [],
  );
  if (offMs === undefined) return ofNodes;
  const text = `this host's clock is ${side(offMs)} that of a NATS server: correct the wrong one with timedatectl set-ntp true`;
  return [...ofNodes, { code, text }];
}

function coded(code: WarningCode, texts: readonly string[]): StatusFinding[] {
  return texts.map((text) => ({ code, text }));
}

function ofServers(code: WarningCode, servers: readonly string[], words: string): StatusFinding[] {
  return servers.map((server) => ({ code, server, text: `NATS server ${server} ${words}` }));
}

const nodeChecks: readonly (readonly [WarningCode, (node: NodeStatus) => string | false])[] = [
  [
    "node-away",
    ({ node, alive }) => !alive && `node ${node} is down or unreachable: no heartbeat was received`,
  ],
  [
    "node-twice",
    ({ node, isTwice }) =>
      isTwice === true &&
      `node ${node} is running twice: stop the duplicate before clients report the node as a culprit`,
  ],
  [
    "node-halted",
    ({ node, halted }) => halted !== undefined && `node ${node} refuses to sign: ${halted}`,
  ],
  [
    "node-disk-full",
    ({ node, lacks }) =>
      lacks === "room" &&
      `node ${node} cannot sign until there is free space on its disk (docs/repair/troubleshooting.md, “A full disk”)`,
  ],
  [
    "node-behind",
    (one) =>
      isBehind(one) &&
      `node ${one.node} is behind: it must read ${one.lag} older requests before it answers new ones`,
  ],
];

function warningsOfOlder(older: OlderShares, states: readonly NodeStatus[]): string[] {
  const { epoch, nodes, unconfirmed, keeping: reported = [], isUnproven, ...key } = older;
  // A node that is down may have missed the proofs since its report. It then erases the share when it starts.
  const isDown = (node: string): boolean => states.some((one) => one.node === node && !one.alive);
  const keeping = reported.filter((node) => unconfirmed.length > 0 || !isDown(node));
  const start = `key ${keyText(key)} has newer shares, but`;
  if (isUnproven && unconfirmed.length === 0)
    return [
      `${start} those of epoch ${epoch} remain on ${nodes.join(", ")}, and are still usable. ${unprovenAdvice}`,
    ];
  const others = nodes.filter((node) => !keeping.includes(node));
  const waiting =
    unconfirmed.length === 0
      ? `${others.join(", ")} still has a share of epoch ${epoch}: start that node, or replace it if it is permanently gone`
      : `the shares of epoch ${epoch} are kept until ${unconfirmed.join(", ")} has confirmed its new share: start or replace that node`;
  const advice =
    unconfirmed.length === 0
      ? `If the newer shares were dealt with your consent, and the key has signed since then, run thsm node erase ${key.keyId} on that node. Otherwise erase nothing and see docs/repair/recovery.md, “After a restore that nobody ordered”`
      : `Do not erase it, because ${unconfirmed.join(", ")} has not proved its new share (docs/repair/recovery.md)`;
  const kept = `${keeping.join(", ")} deliberately keeps a share of epoch ${epoch}. ${advice}`;
  return [
    ...(others.length === 0
      ? []
      : [`${start} ${waiting} (docs/operate/members.md, “Replace a node”)`]),
    ...(keeping.length === 0 ? [] : [`${start} ${kept}`]),
  ];
}

function findingsOfServers(
  { behind, stopped, leaderless, missing, spare = 0 }: Standing["servers"],
  isClient: boolean,
): StatusFinding[] {
  const causes =
    spare < 0
      ? "too few NATS servers work"
      : `the NATS servers are cut off from each other, their disks are full, or an election is in progress, which takes a few seconds${isClient ? ". A client cannot tell that from a missing stream, but an operator's thsm status can" : ""}`;
  return [
    ...ofServers(
      "server-stopped",
      stopped,
      "is running but stores nothing new in at least one stream, for example after a full disk, a lowered limit or a broken link to another server: run thsm doctor there, correct its findings, and restart nats-server",
    ),
    ...ofServers("server-behind", behind, "is behind: it has not yet replicated all messages"),
    ...(missing.length === 0
      ? []
      : [{ code: "stream-missing", text: missingText(missing), streams: missing } as const]),
    ...coded(
      "stream-leaderless",
      leaderless.map((stream) => `${stream} has no leader: ${causes}`),
    ),
  ];
}

function missingText(missing: readonly string[]): string {
  const remedy = missing.includes(streamNames.keys)
    ? "If the cluster has signed before, mount or put back the store of the NATS servers; if the store is lost, run thsm cluster recover (docs/repair/recovery.md). For a new cluster, run thsm join on all NATS servers"
    : "Signing stops soon, if it has not already. Confirm this with an operator's thsm status, then run thsm cluster provision with the sizes that you chose at installation (docs/repair/recovery.md)";
  return `missing streams: ${missing.join(", ")}. ${remedy}`;
}

/** An old server is only a note: a permanent warning would mask other alarms for those who cannot upgrade it. */
export function notesOf({
  nodes,
  server,
  greetings = [],
}: Pick<ClusterStatus, "nodes" | "server"> & ServerView): string[] {
  const versions = new Set(nodes.flatMap(({ software }) => software ?? []));
  const servers = new Set([server, ...greetings.flatMap(({ version }) => version ?? [])]);
  return [
    ...[...servers].toSorted().flatMap((version) => knownVulnerabilities(version) ?? []),
    ...(versions.size > 1
      ? [`the nodes run different versions: ${[...versions].toSorted().join(", ")}`]
      : []),
  ];
}

function side(ms: number): string {
  return `${Math.round(Math.abs(ms) / 1000)} s ${ms > 0 ? "behind" : "ahead of"}`;
}
