/**
 * @module The view of a small registry's healthy cluster, into which tests plant faults. Any three of four nodes sign. Three of
 * them share their hosts with the NATS servers. ns and ns2 share the token dns, and web has another.
 */
import type { PeerInfo, StreamInfo } from "@nats-io/jetstream";
import { applyRules, type Rule } from "../../src/health/cluster/rules/rule.js";
import { View, type StreamView } from "../../src/health/cluster/view.js";
import type { NodeStatus, StatusFinding } from "../../src/health/index.js";
import type { Cluster, ClusterFile } from "../../src/identity/cluster.js";
import { newRecord } from "../../src/keys/key-life.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { rosterMark, type AgentBeat } from "../../src/streams/channels/agent-beats.js";
import { MachineReport, type ReportedZone } from "../../src/streams/channels/machine-report.js";
import { developmentLimits, streamSettings } from "../../src/streams/layout/settings.js";
import type { NodeHealthReport } from "../../src/streams/wire/beats.js";
import { clusterDigest } from "../../src/streams/wire/cluster-digest.js";
import { entryOf, rosterCluster } from "../support/rosters.js";
import { reportedZone } from "./reported-zone.js";

export const nowMs: number = Date.parse("2026-03-01T12:00:00Z");
export const ago = (seconds: number): string => new Date(nowMs - 1000 * seconds).toISOString();
export const parties: string[] = ["n1", "n2", "n3", "n4"];
export const servers: string[] = ["nats-1", "nats-2", "nats-3"];

export function clusterOf(more: Partial<ClusterFile> = {}): Cluster {
  return rosterCluster({
    name: "registry",
    servers: servers.map((_, i) => `nats://127.0.0.${i + 1}:4222`),
    node: parties.map(entryOf),
    client: ["ns", "ns2", "web"].map(entryOf),
    operator: [entryOf("op")],
    token: [
      { name: "dns", clients: ["ns", "ns2"] },
      { name: "web", clients: ["web"] },
    ],
    ...more,
  });
}

const registry = clusterOf();

/** An active key. `holders` are numbers of nodes. */
export function keyOf(digit: string = "a", holders: number[] = [1, 2, 3, 4]): KeyRecord {
  const terms = { token: "dns", algorithm: "ed25519", scheme: "frost", threshold: 3, parties };
  const names = {
    key: digit.repeat(32),
    id: digit.repeat(40),
    label: `key-${digit}`,
    client: "ns",
  };
  const proposal = { type: "proposed", epoch: 0, time: ago(3600), ...terms, ...names };
  const record = newRecord(proposal as never, digit.repeat(64), true);
  const dealing = {
    ...record.dealing,
    state: "active",
    holders,
    everHolders: [1, 2, 3, 4],
  } as const;
  return { ...record, state: "active", changes: [], dealing };
}

/** A zone whose RRSIGs last for twelve more days. */
export function zoneOf(name: string, more: Partial<ReportedZone> = {}): ReportedZone {
  const times = { expires: nowMs / 1000 + 12 * 86_400, margin: 6 * 86_400 };
  return reportedZone({ zone: `${name}.`, ...times, ...more });
}

interface StreamFaults {
  readonly state?: StreamView["state"];
  readonly config?: object;
  readonly figures?: Partial<StreamInfo["state"]>;
  /** By server. */
  readonly replicas?: Record<string, Partial<PeerInfo>>;
  readonly leader?: string;
  readonly lastsMs?: number;
  readonly clockMs?: number;
}

export interface Planted extends Partial<View> {
  /** Nodes and NATS servers. */
  readonly down?: readonly string[];
  /** Machines whose last report is nine minutes old. */
  readonly overdue?: readonly string[];
  /** The changes to each one's usual state, by name. */
  readonly node?: Record<string, Partial<NodeStatus>>;
  readonly nodeReport?: Record<string, Partial<NodeHealthReport>>;
  readonly agent?: Record<string, Partial<AgentBeat>>;
  readonly stream?: Record<string, StreamFaults>;
  readonly report?: Record<string, Partial<MachineReport>>;
}

const hosts = {
  server: { "nats-1": "h1", "nats-2": "h2", "nats-3": "h3" },
  node: { n1: "h1", n2: "h2", n3: "h3", n4: "h4" },
  client: { ns: "ns1", ns2: "ns2", web: "web" },
  auditor: { aud: "audit" },
  operator: { op: "admin" },
};

/** The operator asks, unless `planted` names another member. */
export function viewOf(planted: Planted = {}): View {
  const { cluster = registry, down = [], overdue = [], role = "operator" } = planted;
  const isUp = (name: string): boolean => !down.includes(name);
  const names = cluster.parties.map(({ name }) => name);
  const { version: rosterVersion, hash: rosterHash } = cluster.roster ?? {};
  const nodeReport = {
    cluster: clusterDigest(cluster),
    rosterVersion,
    rosterHash,
    lifetimeMs: 120_000,
  };
  const agent = {
    software: "0.7.0",
    roster: rosterMark(cluster),
    unchangedMs: 9e6,
    storage: 0,
    findings: [],
  };
  const streams = streamSettings(developmentLimits, 3).map((settings): StreamView => {
    const stream = settings.name!;
    const {
      state = "led",
      config,
      figures,
      replicas,
      leader = "nats-1",
      ...rest
    } = planted.stream?.[stream] ?? {};
    if (state !== "led" || role === "client") return { stream, state };
    const peers = servers
      .filter((name) => name !== leader)
      .map((name) =>
        Object.assign(
          { name, current: isUp(name), offline: !isUp(name), active: 1e7 },
          replicas?.[name],
        ),
      );
    const info = {
      config: { ...settings, max_bytes: 1e6, ...config },
      state: { messages: 8, bytes: 1000, first_seq: 1, last_seq: 8, first_ts: ago(60), ...figures },
      cluster: { leader, replicas: peers },
    };
    return Object.assign({ stream, state, info: info as StreamInfo }, rest);
  });
  const reports = Object.entries(hosts).flatMap(([kind, members]) =>
    Object.entries(members).map(([name, host]) => {
      const time = ago(overdue.includes(name) ? 540 : 20);
      const head = {
        name,
        role: kind,
        host: `${host}.example.net`,
        software: "0.7.0",
        time,
        zonesTime: time,
      };
      return Object.assign(
        new MachineReport(),
        head,
        { mayBeOffline: false },
        planted.report?.[name],
      );
    }),
  );
  return new View(cluster, {
    nowMs,
    name: "op",
    role,
    greetings: servers.map((name, i) => ({
      server: `nats://h${i + 1}.example.net:4222`,
      ...(isUp(name) ? { name } : { absence: "no response" }),
    })),
    agents: new Map(
      servers
        .filter(isUp)
        .map((server, index) => [
          server,
          { server, index, ...agent, ...planted.agent?.[server] } as AgentBeat,
        ]),
    ),
    streams,
    archives: [{ auditor: "aud", sinceMs: nowMs }],
    nodes: names.map((node) =>
      Object.assign(
        { node, alive: isUp(node) },
        isUp(node) && { beat: 9000, clockMs: 2 },
        planted.node?.[node],
      ),
    ),
    nodeReports: new Map(
      names.filter(isUp).map((node) => [
        node,
        {
          ...nodeReport,
          unusable: [],
          unrecorded: [],
          findings: [],
          ...planted.nodeReport?.[node],
        },
      ]),
    ),
    blames: [],
    tracker: new KeyTracker(cluster),
    records: [keyOf()],
    isAnswered: true,
    expectsReports: true,
    reports,
    ...planted,
  });
}

/** What some rules find in a view that has only these keys. */
export function findInKeys(
  rules: readonly Rule[],
  cluster: Cluster,
  records: readonly KeyRecord[],
  more: Partial<View> = {},
): { findings: StatusFinding[]; notes: string[] } {
  return applyRules(rules, new View(cluster, { records, ...more }));
}
