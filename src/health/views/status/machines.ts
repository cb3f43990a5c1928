/** @module The tables of hosts, nodes and streams. Pure. */
import type { ClusterStatus, NodeStatus } from "../../index.js";
import { hostsOf, residentText, type Host, type Resident } from "../../cluster/hosts.js";
import type { ProblemGroup } from "../../cluster/problems.js";
import { dayMs } from "../../../base/util/durations.js";
import { counted, percent, span } from "../../../base/util/format.js";
import { fromNow, tabulate, type Cell, type Item, type Table } from "./table.js";

export function machineTable(status: ClusterStatus, groups: readonly ProblemGroup[]): Table {
  const hosts = hostsOf(status);
  const rows = hosts.filter(({ time }) => time);
  // Members that make no reports, as in containers, share the last row. An operator's host need not report.
  const silent = hosts
    .flatMap(({ time, residents }) => (time ? [] : residents))
    .filter(({ role }) => role !== "operator");
  if (silent.length > 0)
    rows.push({ name: "not reported", residents: silent, isDown: false, time: undefined });
  return {
    id: "machines",
    heading: "Machines",
    caption: "Each host with the packages checks itself every 80 seconds.",
    ...tabulate(rows, {
      Host: ({ name, residents }) => name ?? residents[0]?.name,
      State: (host) => host.time && hostState(host, groups),
      "Last report": ({ time }) => fromNow(time, status.time),
      Version: ({ residents }) =>
        [...new Set(residents.flatMap(({ software }) => software ?? []))].join(", ") || undefined,
      Roles: ({ residents }) => residents.map((one) => roleItem(one, status.time)),
    }),
  };
}

function hostState({ isDown, residents }: Host, groups: readonly ProblemGroup[]): Cell {
  if (isDown) return { tone: "bad", text: "down" };
  const group = groups.find(({ host }) => host?.residents[0]?.name === residents[0]?.name);
  if (group)
    return {
      tone: group.isUrgent ? "bad" : "warn",
      text: counted(group.problems.length, "warning"),
    };
  return residents.some(isRunning) ? { tone: "good", text: "up" } : residents[0]?.state;
}

function isRunning({ isUp, state }: Resident): boolean {
  return isUp ?? state === "reporting";
}

function roleItem(resident: Resident, now: string): Item {
  const { isUp, state, jobs = [] } = resident;
  const text = residentText(resident);
  if (isUp === false) return { text, tone: "bad", remark: "down" };
  const facts = jobs.map(
    ({ unit, succeeded }) =>
      `${unit.replaceAll(/^thsm-|[@.].*/g, "")} succeeded ${fromNow(succeeded, now)}`,
  );
  if (state === "missing") facts.unshift("report overdue");
  return { text, tone: isRunning(resident) ? "good" : undefined, remark: facts.join(", ") };
}

export function nodeTable({ nodes }: ClusterStatus): Table {
  // The last figures of a node that is down would look live.
  const rows = nodes.map((one): NodeStatus => (one.alive ? one : { node: one.node, alive: false }));
  return {
    id: "nodes",
    heading: "Nodes",
    caption: "By their heartbeats.",
    ...tabulate(rows, {
      Node: ({ node }) => node,
      Uptime: ({ alive, halted, beat = 0 }) => {
        if (alive && halted === undefined) return span(1000 * beat);
        return { tone: "bad", text: alive ? "refuses to sign" : "no heartbeat" };
      },
      Boot: ({ boot }) => boot?.slice(0, 6),
      Version: ({ software }) => software,
      "#Keys": ({ activeKeys }) => activeKeys,
      "#Queued": ({ queued }) => queued,
      "#Shares/s": ({ sharesPerSecond }) => sharesPerSecond,
      "#Clock": ({ clockMs }) => inMs(clockMs),
      "#Latency": ({ latencyMs }) => inMs(latencyMs),
      "#Lag": ({ lag }) => lag,
      Sealed: ({ isSealed }) => (isSealed === undefined ? undefined : isSealed ? "yes" : "no"),
    }),
  };
}

function inMs(ms: number | undefined): Cell {
  return ms === undefined ? undefined : `${ms} ms`;
}

export function streamTable({ streams = [] }: ClusterStatus): Table {
  return {
    id: "streams",
    heading: "Streams",
    caption: "A forecast assumes the average growth so far.",
    ...tabulate(streams, {
      Stream: ({ stream }) => stream,
      "#Messages": ({ messages }) => messages,
      "#Used": ({ bytes, maxBytes }) => (maxBytes > 0 ? percent(bytes, maxBytes) : undefined),
      "#Full in": ({ evicts, lastsMs = Infinity }) => {
        if (evicts === true) return "evicts";
        return lastsMs < 3650 * dayMs ? span(lastsMs) : undefined;
      },
      "#Not archived": ({ unarchived }) =>
        unarchived && `${unarchived.messages} (${percent(unarchived.fraction, 1)})`,
    }),
  };
}
