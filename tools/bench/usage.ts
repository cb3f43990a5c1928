/** @module Processor time and memory of each process of a development cluster, and of this one: the client. */
import { Processes } from "../../src/cli/dev/processes.js";
import { processorMs, residentMiB } from "./measure.js";

export type Usage = Readonly<Record<string, { processorMs: number; residentMiB: number }>>;

export async function usage(dir: string): Promise<Usage> {
  const processes = new Processes(dir);
  const found: Record<string, Usage[string]> = {};
  for (const name of [...(await processes.known()), "client"]) {
    const pid = name === "client" ? process.pid : await processes.find(name);
    if (pid === undefined || name === "pkcs11d") continue;
    found[name] = { processorMs: await processorMs(pid), residentMiB: await residentMiB(pid) };
  }
  return found;
}

/** Processor time of a signature in ms: nodes together, NATS, and the client with its combining. */
export function perSignature(
  before: Usage,
  after: Usage,
  signatures: number,
): Record<"nodes" | "nats" | "client", number> {
  const spent = { nodes: 0, nats: 0, client: 0 };
  for (const [name, one] of Object.entries(after)) {
    const group = name === "nats" || name === "client" ? name : "nodes";
    spent[group] += (one.processorMs - (before[name]?.processorMs ?? 0)) / signatures;
  }
  return spent;
}
