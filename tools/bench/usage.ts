/** @module Processor time and memory of each process of a development cluster, and of this one: the client. */
import { Processes } from "../../src/procedures/dev/processes.js";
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
  const add = async ([kind, pid]: KindAndPid): Promise<void> => {
    if (pid === undefined) return;
    const [ms, now, peak] = await Promise.all([
      processorMs(pid),
      residentMiB(pid),
      residentMiB(pid, "VmHWM"),
    ]);
    processors[kind] = (processors[kind] ?? 0) + ms;
    memory[kind] = Math.max(memory[kind] ?? 0, now);
    peaks[kind] = Math.max(peaks[kind] ?? 0, peak);
  };
  await Promise.all(processes.map(add));
  return { processors, memory, peaks };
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
