/** @module Arranges the members and NATS servers by host, and decides which of them are down. Pure. */
import type { ClusterStatus, MachineStatus } from "./types.js";
import { groupKeys } from "../../base/util/key-groups.js";

/** A member or a NATS server. */
export interface Resident extends MachineStatus {
  /** By a direct sign, such as a heartbeat. Undefined if only its reports tell. */
  readonly isUp: boolean | undefined;
}

export interface Host {
  /** Undefined if no report names it. It then has one resident. */
  readonly name: string | undefined;
  readonly residents: readonly Resident[];
  /** The whole machine is gone, and not only one of its programs. */
  readonly isDown: boolean;
  /** Of its latest report. */
  readonly time: string | undefined;
}

const roleOrder = ["client", "node", "server", "auditor", "operator"];
const order = new Intl.Collator("en", { numeric: true });

/** "node n1", "NATS server nats-1" */
export function residentText({ role, name }: Pick<Resident, "role" | "name">): string {
  if (name === role) return name;
  return `${role === "server" ? "NATS server" : role} ${name}`;
}

/** The name servers come first. */
export function hostsOf(status: ClusterStatus): Host[] {
  const { machines = [] } = status;
  const residents = machines
    .map((machine) => residentOf(machine, status))
    .toSorted(
      (a, b) =>
        roleOrder.indexOf(a.role) - roleOrder.indexOf(b.role) || order.compare(a.name, b.name),
    );
  return groupKeys(residents, (one) => one.host ?? residentText(one)).map(([, same]) => ({
    name: same[0].host,
    residents: same,
    isDown: isHostDown(same, status),
    time: same
      .flatMap(({ time }) => time ?? [])
      .toSorted()
      .at(-1),
  }));
}

function residentOf(machine: MachineStatus, status: ClusterStatus): Resident {
  const { name, role } = machine;
  const node = role === "node" ? status.nodes.find((one) => one.node === name) : undefined;
  const isSilent = status.findings.some(
    (one) => one.code === "daemon-away" && one.machine === name,
  );
  const isUp = role === "server" ? isServerUp(name, status) : isSilent ? false : node?.alive;
  return { ...machine, isUp };
}

function isServerUp(name: string, status: ClusterStatus): boolean | undefined {
  const { standing, machines = [], agents, findings } = status;
  const { away } = standing.servers;
  if (away.includes(name)) return false;
  if (away.every((one) => machines.some((machine) => machine.name === one))) return true;
  // Only the address of an absent server is known. Each server that answers has an agent, or a warning about it.
  if (agents === undefined) return undefined;
  return (
    agents.some(({ server }) => server === name) ||
    findings.some((one) => one.code === "agent-down" && one.server === name)
  );
}

function isHostDown(residents: readonly Resident[], { seenBy, findings }: ClusterStatus): boolean {
  if (residents.some(({ name, isUp }) => isUp === true || name === seenBy)) return false;
  const down = residents.filter(({ isUp }) => isUp === false).length;
  if (residents.every(({ state }) => state !== "reporting"))
    return down > 0 && residents.some(({ state }) => state === "missing");
  // A report stays current for a while after its host has died. If it tells of the outage, the host has outlived that.
  const hasReportedIt = findings.some(
    ({ code, machine, cause }) =>
      code.endsWith("-away") &&
      cause !== "silent" &&
      residents.some(({ name }) => name === machine),
  );
  return down > 1 && !hasReportedIt;
}
