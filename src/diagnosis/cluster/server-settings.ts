/** @module The notes of `thsm status` on NATS servers whose settings differ. */
import { dirname } from "node:path";
import { readPlan, serverSettingsOf } from "../../deployment/cluster-plan.js";
import { agreedSettings, differingServers } from "../../deployment/server-settings.js";
import type { ClusterStatus } from "./types.js";
import type { Machine } from "./viewer.js";

export async function notesOnSettings(
  { role, dir, tls }: Machine,
  agents: ClusterStatus["agents"] = [],
): Promise<string[]> {
  // A development cluster has no TLS, and differs on purpose. The doctor reports an invalid file.
  const own =
    tls && role === "operator" ? await readPlan(dirname(dir)).catch(() => undefined) : undefined;
  const [first] = agents;
  // Without a majority, any server will do to show the difference.
  const usual = { ...first, ...agreedSettings(agents, agents.length) };
  return own
    ? differingServers(agents, serverSettingsOf(own.plan), "the workstation")
    : differingServers(agents, usual, "another server");
}
