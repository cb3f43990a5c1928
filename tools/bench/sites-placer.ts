/** @module Runs the agent's leader placement on a NATS server's host, because a cluster from `thsm init` has no agents. */
import { setTimeout as sleep } from "node:timers/promises";
import { LeaderPlacer } from "../../src/agent/leader-placer.js";
import { AgentConfig } from "../../src/deployment/agent-config.js";
import { silentLogger } from "../../src/log.js";
import { openMember } from "../../src/members/member.js";

// The nearest server is the one on this host.
const { connection } = await openMember(process.argv[2] ?? "");
const placer = new LeaderPlacer(connection, silentLogger);
const { placeLeader, leaderDistanceMs } = new AgentConfig();
for (; ; await sleep(1000)) await placer.pass(placeLeader, leaderDistanceMs);
