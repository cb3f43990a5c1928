/** @module The status of a small registry's cluster, healthy and with faults, made by the real checks where they are pure. */
import type {
  ClusterStatus,
  MachineStatus,
  StatusFinding,
  ZoneStatus,
} from "../../src/health/index.js";
import { judge } from "../../src/health/cluster/judge.js";
import { parties, servers as serverNames, viewOf, zoneOf } from "./view-fixture.js";

export const nowMs: number = Date.parse("2026-03-01T12:00:00Z");
const at = (seconds: number): string => new Date(nowMs + 1000 * seconds).toISOString();

export function zone(name: string, more: Partial<ZoneStatus> = {}): ZoneStatus {
  const keys = ["KSK 19695", "ZSK 22508"];
  const expires = at(12 * 86_400);
  return { zone: name, machine: "ns", state: "valid", expires, checked: at(-9), keys, ...more };
}

/** Six zones of the reference setup, as both signers report them. */
export function pairedZones(active: Partial<ZoneStatus> = {}): ZoneStatus[] {
  const servers = ["198.51.100.1", "198.51.100.2", "203.0.113.1"].map(
    (address, i) => ({ kind: i < 2 ? "secondary" : "parent", address, state: "valid" }) as const,
  );
  return [
    "example.org",
    ..."com net edu gov mil".split(" ").map((one) => `${one}.example`),
  ].flatMap((name) => [
    zone(name, { role: "active", servers, ...active }),
    zone(name, { role: "standby", servers, machine: "ns2" }),
  ]);
}

export interface Faults {
  /** Nodes and NATS servers. */
  readonly down?: readonly string[];
  readonly overdue?: readonly string[];
  readonly findings?: readonly StatusFinding[];
  readonly zones?: readonly ZoneStatus[];
  /** The one host of all members. */
  readonly host?: string;
}

/** Four nodes, of which three share their hosts with the NATS servers. */
export function statusWith(faults: Faults = {}): ClusterStatus {
  const { down = [], overdue = [], zones = [zone("example.org")] } = faults;
  const isUp = (name: string): boolean => !down.includes(name);
  const figures = {
    boot: "abcdef",
    beat: 9000,
    activeKeys: 2,
    queued: 0,
    clockMs: 2,
    isSealed: true,
  };
  const nodes = parties.map((node, i) => ({
    node,
    alive: isUp(node),
    ...(isUp(node) ? { ...figures, sharesPerSecond: 12, lag: 0 } : { lag: 77 }),
    latencyMs: 31 + i,
  }));
  const causes = {
    valid: undefined,
    failing: "bogus",
    expiring: "late",
    unknown: "unchecked",
    pending: "loading",
    impaired: "parent-fault",
    removed: "removed",
  };
  const reportOf = (name: string) => ({
    zones: zones.flatMap((one) =>
      one.machine === name ? zoneOf(one.zone, { cause: causes[one.state], role: one.role }) : [],
    ),
  });
  const judged = judge(viewOf({ down, report: { ns: reportOf("ns"), ns2: reportOf("ns2") } }));
  const { next: _, ...standing } = judged.standing;
  const machine = (name: string, role: MachineStatus["role"], host: string): MachineStatus => ({
    name,
    role,
    host: faults.host ?? `${host}.example.net`,
    software: "0.5.0",
    ...(overdue.includes(name)
      ? { state: "missing", time: at(-540) }
      : { state: "reporting", time: at(-20) }),
  });
  const machines = [
    ...serverNames.map((name, i) => machine(name, "server", `h${i + 1}`)),
    ...parties.map((name, i) => machine(name, "node", `h${i + 1}`)),
    machine("ns", "client", "ns1"),
    machine("aud", "auditor", "admin"),
    machine("op", "operator", "admin"),
  ];
  const streams = [
    { stream: "THSM_REQ", messages: 8, bytes: 1, maxBytes: 9, away: standing.servers.away },
  ];
  const findings = [
    ...judged.findings.filter(({ code }) => code === "server-away" || code === "node-away"),
    ...overdue.map((name): StatusFinding => ({
      code: "report-missing",
      machine: name,
      text: `${name} has not reported`,
    })),
    ...(faults.findings ?? []),
  ];
  const usable = parties.filter(isUp);
  const margins = ["KSK 19695", "ZSK 22508"].map((key, i) => ({
    keyId: `${i}c9e0b80`.repeat(4),
    label: "ab".repeat(20),
    name: `example.org ${key}`,
    token: "dns",
    threshold: 3,
    usable,
    lacking: parties.flatMap((node) => (isUp(node) ? [] : { node, cause: "unavailable" as const })),
    spare: usable.length - 3,
    sharesNeeded: 3,
    spareShares: 1,
    needsRestore: false,
    hasBackup: true,
  }));
  return {
    version: 1,
    standing,
    cluster: "registry",
    zones,
    time: at(0),
    seenBy: "op",
    role: "operator",
    server: "2.15.0",
    nodes,
    machines,
    blames: [],
    keys: { proposed: 0, active: 2, abandoned: 0, destroyed: 0 },
    margins,
    clusterDigest: "",
    olderShares: [],
    backups: [],
    streams,
    warnings: findings.map(({ text }) => text),
    findings,
    notes: [],
  };
}
