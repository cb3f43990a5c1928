/** @module Processor time and memory of each process of a development cluster, and of this one: the client. */
import { Processes } from "../../src/admin/dev/processes.js";
import type { ProcessTime } from "./bottleneck.js";
import { processorMs, residentMiB } from "./measure.js";

export type Usage = Readonly<Record<string, { processorMs: number; residentMiB: number }>>;

const isNode = (name: string): boolean => /^n\d+$/.test(name);

export async function usage(dir: string): Promise<Usage> {
  const processes = new Processes(dir);
  const found: Record<string, Usage[string]> = {};
  for (const name of [...(await processes.known()), "client"]) {
    const pid = name === "client" ? process.pid : await processes.find(name);
    if (pid === undefined || name === "pkcs11d" || name === "archive") continue;
    found[name] = { processorMs: await processorMs(pid), residentMiB: await residentMiB(pid) };
  }
  return found;
}

/** Processor time of a signature in ms: nodes together, NATS with its agent, and the client with its combining. */
export function perSignature(
  before: Usage,
  after: Usage,
  signatures: number,
): Record<"nodes" | "nats" | "client", number> {
  const spent = { nodes: 0, nats: 0, client: 0 };
  for (const [name, one] of Object.entries(after)) {
    const group = name === "client" ? name : isNode(name) ? "nodes" : "nats";
    spent[group] += (one.processorMs - (before[name]?.processorMs ?? 0)) / signatures;
  }
  return spent;
}

/** Each by the kind of process. */
export interface KindUsage {
  /** CPU time so far in ms, of all nodes together. */
  readonly processors: Readonly<Record<string, number>>;
  /** Resident MiB, of the largest node. */
  readonly memory: Readonly<Record<string, number>>;
  /** The same at its highest so far. */
  readonly peaks: Readonly<Record<string, number>>;
  /** CPU time so far of each process, by its pid. */
  readonly each: ReadonlyMap<number, ProcessTime & { readonly kind: string }>;
}

/** `others` adds processes outside the cluster, by name. */
export async function usageByKind(
  processes: Processes,
  others: Readonly<Record<string, number | undefined>> = {},
): Promise<KindUsage> {
  const names = [...(await processes.known()), ...Object.keys(others)];
  const find = async (name: string): Promise<KindAndPid> => [
    isNode(name) ? "nodes" : name,
    others[name] ?? (await processes.find(name)),
  ];
  return await usageOf(await Promise.all(names.map(find)));
}

/** A process that does not run has no pid. */
export type KindAndPid = readonly [kind: string, pid: number | undefined];

export async function usageOf(processes: readonly KindAndPid[]): Promise<KindUsage> {
  const processors: Record<string, number> = {};
  const memory: Record<string, number> = {};
  const peaks: Record<string, number> = {};
  const each = new Map<number, ProcessTime & { kind: string }>();
  const add = async ([kind, pid]: KindAndPid): Promise<void> => {
    if (pid === undefined) return;
    const [ms, mainMs, now, peak] = await Promise.all([
      processorMs(pid),
      processorMs(pid, pid),
      residentMiB(pid),
      residentMiB(pid, "VmHWM"),
    ]);
    each.set(pid, { kind, allMs: ms, mainMs });
    processors[kind] = (processors[kind] ?? 0) + ms;
    memory[kind] = Math.max(memory[kind] ?? 0, now);
    peaks[kind] = Math.max(peaks[kind] ?? 0, peak);
  };
  await Promise.all(processes.map(add));
  return { processors, memory, peaks, each };
}

/** For each kind, the largest growth of one process and of one main thread, divided by `count`. */
export function busiestPer(
  count: number,
  before: KindUsage["each"],
  after: KindUsage["each"],
): Record<string, ProcessTime> {
  const busiest: Record<string, ProcessTime> = {};
  for (const [pid, { kind, ...now }] of after) {
    const largest = (field: keyof ProcessTime): number =>
      Math.max(busiest[kind]?.[field] ?? 0, (now[field] - (before.get(pid)?.[field] ?? 0)) / count);
    busiest[kind] = { allMs: largest("allMs"), mainMs: largest("mainMs") };
  }
  return busiest;
}

/** The growth of each sum, divided by `count`. */
export function growthPer(
  count: number,
  before: Readonly<Record<string, number>>,
  after: Readonly<Record<string, number>>,
): Record<string, number> {
  return Object.fromEntries(
    Object.entries(after).map(([name, sum]) => [name, (sum - (before[name] ?? 0)) / count]),
  );
}
