/**
 * @module Makes an agent move the leader of THSM_REQ. No other fault does that, because an agent acts only after 30 s in
 * which the leader is distant and all servers are healthy.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { placementCalls } from "../../src/deployment/agent-permissions.js";
import { openMember } from "../../src/streams/members/member.js";
import { canChooseLeader } from "../../src/streams/connection/server-versions.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { daemonName, type FaultCluster } from "./cluster.js";
import { agentOf } from "./hosts.js";
import { over, type Injection, type World } from "./injections.js";

/** As seen from the client's site. */
const [near, distant] = ["nats-1", "nats-3"];
const placementMs = 180_000;

export async function placeLeader(world: World): Promise<Injection> {
  const { cluster } = world;
  const { connection } = await openMember(cluster.operatorConfig);
  try {
    if (!canChooseLeader(connection.info?.version ?? ""))
      return over("not injected: it needs nats-server 2.11 or later");
    if ((await world.leader()) === near) {
      const request = JSON.stringify({ placement: { preferred: distant } });
      await connection.request(placementCalls.stepDown, request, { timeout: 10_000 });
    }
  } finally {
    await connection.close();
  }
  const delayed = await world.delay(50);
  // The clients chose their servers while all were equally near, and the agent has sampled their requests since.
  for (const name of [daemonName, "library-load", agentOf(near)]) {
    await cluster.service(name).restart();
    await cluster.signsAgain(Date.now());
  }
  await cluster.service(agentOf(near)).logged('"leader-handover"', placementMs);
  await untilNearLeads(cluster);
  await cluster.signsAgain(Date.now());
  return { ...delayed, note: `${near} leads` };
}

async function untilNearLeads(cluster: FaultCluster): Promise<void> {
  for (const deadline = Date.now() + 30_000; Date.now() < deadline; await sleep(500)) {
    if ((await cluster.leaders()).get(streamNames.requests) === near) return;
  }
  throw new Error(`${near} does not lead after the hand-over`);
}
