/** @module What the agents' heartbeats tell about the NATS servers. */
import { atMost } from "../../client/deadline.js";
import type { NatsConnection } from "nats";
import type { Cluster } from "../../identity/cluster.js";
import {
  agentBeatMs,
  damagedStreamsOf,
  onAgentBeat,
  rosterMark,
  type AgentBeat,
} from "../../streams/channels/agent-beats.js";
import { addressOf, type Greeting } from "../../streams/connection/greetings.js";
import { oneLine } from "../../base/util/one-line.js";
import type { StatusFinding } from "../findings.js";
import type { ClusterStatus } from "./types.js";
import type { View } from "./view.js";

const listenMs = 6 * agentBeatMs;

/** The addresses of the servers that have greeted, by name. */
function serversIn(greeted: readonly Greeting[]): Map<string, string> {
  return new Map(
    greeted.flatMap(({ name, server }) => (name === undefined ? [] : [[name, server]])),
  );
}

/** Listens to the agents of the servers that have greeted. */
export async function observeAgents(
  cluster: Cluster,
  connection: NatsConnection,
  greeted: readonly Greeting[],
): Promise<View["agents"]> {
  const servers = serversIn(greeted);
  const isCurrent = (beat?: AgentBeat): boolean => beat?.roster === rosterMark(cluster);
  const beats = new Map<string, AgentBeat>();
  const { promise: areAllCurrent, resolve } = Promise.withResolvers<void>();
  const subscription = onAgentBeat(connection, (beat) => {
    if (servers.has(beat.server)) beats.set(beat.server, beat);
    if (servers.keys().every((name) => isCurrent(beats.get(name)))) resolve();
  });
  await atMost(listenMs, [areAllCurrent]);
  if (!subscription.isClosed()) subscription.unsubscribe();
  return beats;
}

export function listAgents({ agents }: View): NonNullable<ClusterStatus["agents"]> {
  return [...agents.values()]
    .toSorted((a, b) => a.index - b.index)
    .map(({ server, software, whenFull, retention, storage, keyStorage }) =>
      // An agent reports no sizes until its server has loaded them.
      Object.assign(
        { server, software, whenFull, retention },
        storage > 0 && { storage, keyStorage },
      ),
    );
}

export function checkAgents({ cluster, greetings, agents: beats }: View): StatusFinding[] {
  const servers = serversIn(greetings);
  const damaged = [...servers.keys()].filter((name) => beats.get(name)?.damage !== undefined);
  return [...servers].flatMap(([name, server]): StatusFinding[] => {
    const [beat, who] = [beats.get(name), `NATS server ${oneLine(name)} (${addressOf(server)})`];
    if (beat === undefined) {
      const text = `the agent of ${who} is down, so that server gets no new rosters or certificates: run thsm doctor on its host`;
      return [{ code: "agent-down", server: name, text }];
    }
    const warnings = (beat.findings ?? []).map(({ text }): StatusFinding => ({
      code: "agent-warning",
      server: name,
      text: `${who}: ${oneLine(text)}`,
    }));
    if (beat.findings === undefined)
      warnings.push({
        code: "restart-needed",
        server: name,
        text: `the agent of ${who} still runs ${beat.software}, so this status lacks its warnings: continue the upgrade (docs/install/upgrade.md)`,
      });
    if (beat.damage !== undefined) {
      const advice =
        cluster.servers.length - damaged.length >= 2
          ? "run thsm agent set --repair on its host. Until then, do not empty, replace or restart another server"
          : "empty no store, restart no other server, and see docs/repair/troubleshooting.md";
      const text = `${who} has a damaged copy of ${damagedStreamsOf(beat).join(", ")}: ${advice}`;
      warnings.unshift({ code: "replica-damaged", server: name, text });
    }
    if (beat.roster === rosterMark(cluster)) return warnings;
    const text = `${who} has not applied this host's roster ${cluster.roster?.version}: run thsm doctor on its host. A change by hand needs thsm join there`;
    return [{ code: "agent-behind", server: name, text }, ...warnings];
  });
}
