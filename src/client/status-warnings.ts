/** @module What `thsm status` says beside the figures: what somebody should look at, and what is good to know. */
import { addressOf, type Greeting } from "../streams/greetings.js";
import { knownHoles } from "../streams/server-versions.js";
import { compareClocks } from "./clocks.js";
import { isBehind, type Standing } from "./standing.js";
import type { ClusterStatus, OlderShares } from "./status.js";

const alarmShare = 0.8;
/** Far below what nodes allow, and far above what a busy host takes to hear a beat. */
const clockAlarmMs = 5000;

interface Seen {
  readonly standing?: Standing;
  readonly greetings?: readonly Greeting[];
}

/** What somebody should look at. */
export function warningsOf({
  nodes,
  blames,
  streams = [],
  olderShares = [],
  standing,
  greetings = [],
}: Pick<ClusterStatus, "nodes" | "blames" | "streams"> &
  Partial<Pick<ClusterStatus, "olderShares">> &
  Seen): string[] {
  return [
    ...greetings.flatMap(({ server, absence }) =>
      absence === undefined ? [] : [`NATS server ${addressOf(server)} is away: ${absence}`],
    ),
    ...(standing === undefined ? [] : warningsOfServers(standing.servers)),
    ...nodes.flatMap(({ node, alive }) => (alive ? [] : [`node ${node} is not heard`])),
    ...nodes.flatMap(({ node, isTwice }) =>
      isTwice === true
        ? [`node ${node} runs twice: stop the copy, before clients call the node a liar`]
        : [],
    ),
    ...nodes.flatMap(({ node, halted }) =>
      halted === undefined ? [] : [`node ${node} refuses to sign: ${halted}`],
    ),
    ...nodes.flatMap(({ node, lacks }) =>
      lacks === "room"
        ? [
            `node ${node} signs nothing until there is room on its disk (docs/troubleshooting.md, “A full disk”)`,
          ]
        : [],
    ),
    ...nodes
      .filter(isBehind)
      .map(
        ({ node, lag }) =>
          `node ${node} is behind: it reads ${lag} older requests before it answers new ones`,
      ),
    ...nodes.flatMap(({ node, clockMs = 0 }) =>
      Math.abs(clockMs) > clockAlarmMs ? [compareClocks(node, clockMs)] : [],
    ),
    ...blames.map(({ node, verdict, code }) => `node ${node} is a ${verdict} (${code})`),
    ...olderShares.flatMap(warningsOfOlder),
    ...[...new Set(streams.flatMap(({ away = [] }) => away))].map(
      (server) => `NATS server ${server} is away: without another one nothing is signed`,
    ),
    ...streams.flatMap(({ stream, bytes, maxBytes }) =>
      maxBytes > 0 && bytes >= alarmShare * maxBytes
        ? [`${stream} is ${Math.floor((100 * bytes) / maxBytes)} % full`]
        : [],
    ),
  ];
}

function warningsOfOlder({
  keyId,
  label,
  epoch,
  nodes,
  unconfirmed,
  keeping = [],
}: OlderShares): string[] {
  const start = `key ${label} (${keyId.slice(0, 8)}) has newer shares, and`;
  const others = nodes.filter((node) => !keeping.includes(node));
  const waiting =
    unconfirmed.length === 0
      ? `${others.join(", ")} still has one of epoch ${epoch}: start it, or replace it if it never comes back`
      : `those of epoch ${epoch} stay until ${unconfirmed.join(", ")} has confirmed its new one: start it, or replace it`;
  const kept = `${keeping.join(", ")} keeps one of epoch ${epoch} on purpose: if the newer shares were dealt with your consent, run there: thsm node erase ${keyId}; if they were not, erase nothing and see docs/recovery.md, “After a restore that nobody ordered”`;
  return [
    ...(others.length === 0 ? [] : [`${start} ${waiting} (docs/members.md, “A dead node”)`]),
    ...(keeping.length === 0 ? [] : [`${start} ${kept}`]),
  ];
}

function warningsOfServers({
  behind,
  stopped,
  leaderless,
  missing,
}: Standing["servers"]): string[] {
  return [
    ...stopped.map(
      (server) =>
        `NATS server ${server} runs, but stores nothing: its disk is full, or was; make room and restart nats-server (docs/troubleshooting.md, “A full disk”)`,
    ),
    ...behind.map((server) => `NATS server ${server} is behind: it lacks a part of the streams`),
    ...(missing.length === 0
      ? []
      : [
          `there is no ${missing.join(", ")}: thsm provision makes the streams of a new cluster; one that has signed before has lost them and needs thsm cluster recover (docs/recovery.md)`,
        ]),
    ...leaderless.map(
      (stream) =>
        `${stream} has no leader: too few NATS servers work, their disks are full, or they choose one, which takes seconds`,
    ),
  ];
}

/** An old server is a note, no warning: who has to live with one still wants to be alarmed by the rest. */
export function notesOf({
  nodes,
  server,
  greetings = [],
}: Pick<ClusterStatus, "nodes" | "server"> & Seen): string[] {
  const versions = new Set(nodes.flatMap(({ software }) => software ?? []));
  const servers = new Set([server, ...greetings.flatMap(({ version }) => version ?? [])]);
  return [
    ...[...servers].toSorted().flatMap((version) => knownHoles(version) ?? []),
    ...(versions.size > 1
      ? [`the nodes run different versions: ${[...versions].toSorted().join(", ")}`]
      : []),
  ];
}
