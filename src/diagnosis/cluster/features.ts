/** @module The notes of `thsm status` on features that are off, and on NATS servers whose settings differ. */
import { serverSettingsOf } from "../../deployment/cluster-plan.js";
import { notesOnFeatures, readFeatureFacts } from "../../deployment/feature-state.js";
import { agreedSettings, differingServers } from "../../deployment/server-settings.js";
import type { ClusterStatus } from "./types.js";
import type { Machine } from "./viewer.js";

export async function notesOnSettings(
  { role, dir, cluster, tls }: Machine,
  agents: ClusterStatus["agents"] = [],
  hasRoundTags?: boolean,
): Promise<string[]> {
  // A development cluster has no TLS, and differs on purpose. The doctor reports an invalid file.
  const own = tls && (await readFeatureFacts(role, dir).catch(() => undefined));
  const [first] = agents;
  // Without a majority, any server will do to show the difference.
  const usual = { ...first, ...agreedSettings(agents, agents.length) };
  return [
    ...(own?.plan
      ? differingServers(agents, serverSettingsOf(own.plan), "the workstation")
      : differingServers(agents, usual, "another server")),
    ...(own ? notesOnFeatures({ ...own, cluster, agents, hasRoundTags }) : []),
  ];
}
