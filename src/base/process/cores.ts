/** @module All defaults that depend on the number of cores. Each has a bound, so that a large machine needs no higher limits. */
import { availableParallelism } from "node:os";

/** Each takes about 17 MiB, and the auditor's container has 512 MiB. */
export const maxAuditThreads = 4;
/** Go starts up to a thread per core, and exits if it cannot. The server's container allows 128, including the agent's. */
const maxServerCores = 16;

export function auditThreads(): number {
  return Math.min(availableParallelism(), maxAuditThreads);
}

/** For the nats-servers that inherit `env`. Below the bound, Go's own default stays, because it follows a CPU quota. */
export function limitServerCores(env: NodeJS.ProcessEnv): void {
  if (availableParallelism() > maxServerCores) env["GOMAXPROCS"] ||= String(maxServerCores);
}
