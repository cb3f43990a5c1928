/** @module The list of faults, each with its limits for signing calls. */
import { setTimeout as sleep } from "node:timers/promises";
import { daemonName } from "./cluster.js";
import { flood, type Misuse } from "./floods.js";
import { over, type Injection, type World } from "./injections.js";
import {
  agentNames,
  agentOf,
  auditorHost,
  clientHost,
  flooderName,
  nodeNames,
  serverNames,
  sites,
} from "./hosts.js";
import type { Span } from "./outcome.js";
import { killWhileMakingKeys, viaLibrary, viaModule } from "./keys.js";
import { placeLeader } from "./placement.js";

/**
 * What holds of every call while the fault lasts and after it. No call ever fails, but where `isOutage` and the outage
 * outlasts what a call waits.
 */
export interface Promised {
  /** So long may a call take, in seconds, beside the time of an outage. */
  readonly waitS: number;
  /** The client reaches no quorum of servers, or nothing at all, from begin to end or as `inject` tells. */
  readonly isOutage?: true;
}

const unfelt: Promised = { waitS: 5 };
/** A server is lost without warning: what it led needs a new leader, which NATS elects after 4 to 9 s. */
const election: Promised = { waitS: 10 };
const outage: Promised = { waitS: 10, isOutage: true };

export interface Fault {
  readonly name: string;
  /** What happens. */
  readonly what: string;
  readonly promised: Promised;
  /** How long it lasts, in seconds. Absent where `inject` returns when all is over. */
  readonly seconds?: number;
  /** Part of the small schedule of `npm run test:all`. */
  readonly isInSmall?: true;
  /** It lasts until every caller has signed again, instead of `seconds`. */
  readonly lastsUntilSigning?: true;
  /** It leaves junk in the streams, so it comes after the audit. */
  readonly isFlood?: true;
  /** Not to be had on a loopback. */
  readonly needsNetwork?: true;
  inject(world: World): Promise<Injection>;
}

const killServer = (name: string): Fault => ({
  name: `kill-${name}`,
  what: `${name} killed`,
  seconds: 10,
  promised: election,
  inject: (world) => world.kill(name),
});

const runaway = (name: string, member: string, how: Misuse, what: string): Fault => ({
  name,
  what,
  seconds: 30,
  lastsUntilSigning: true,
  isFlood: true,
  promised: { waitS: 30 },
  inject: (world) => flood(world, member, how),
});

export const schedule: readonly Fault[] = [
  {
    name: "baseline",
    what: "nothing",
    seconds: 10,
    promised: unfelt,
    inject: () => Promise.resolve(over("")),
  },
  // The next fault then hits a server that both leads and serves all clients, as it does in production.
  {
    name: "place-leader",
    what: "50 ms between sites and back, until an agent has moved the leader to the client's site",
    needsNetwork: true,
    promised: unfelt,
    inject: placeLeader,
  },
  {
    name: "kill-leader",
    what: "the server that leads the requests killed",
    seconds: 12,
    isInSmall: true,
    promised: election,
    inject: async (world) => world.kill(await world.leader()),
  },
  {
    name: "kill-follower",
    what: "another server killed",
    seconds: 10,
    promised: unfelt,
    inject: async (world) => world.kill(await world.follower()),
  },
  ...serverNames.map(killServer),
  {
    name: "kill-agents",
    what: "all agents and the auditor killed",
    seconds: 10,
    isInSmall: true,
    promised: unfelt,
    inject: (world) => world.kill(...agentNames, auditorHost),
  },
  {
    name: "freeze-agent",
    what: "the agent of the server that leads the requests frozen",
    seconds: 10,
    promised: unfelt,
    inject: async (world) => world.freeze(agentOf(await world.leader())),
  },
  {
    name: "two-servers-down",
    what: "two servers killed",
    seconds: 12,
    promised: outage,
    inject: async (world) => world.kill(await world.leader(), await world.follower()),
  },
  {
    name: "two-servers-down-long",
    what: "two servers killed",
    seconds: 30,
    promised: outage,
    inject: async (world) => world.kill(await world.leader(), await world.follower()),
  },
  {
    name: "kill-site",
    what: "a site without power: a server, its agent and two nodes killed",
    seconds: 20,
    promised: election,
    inject: (world) => world.kill(...(sites["b"] ?? []), agentOf("nats-2")),
  },
  {
    name: "all-servers-killed",
    what: "all servers killed",
    seconds: 10,
    promised: outage,
    inject: (world) => world.kill(...serverNames),
  },
  {
    name: "freeze-leader",
    what: "the server that leads the requests frozen",
    seconds: 12,
    promised: election,
    inject: async (world) => world.freeze(await world.leader()),
  },
  {
    name: "freeze-follower",
    what: "another server frozen",
    seconds: 12,
    promised: election,
    inject: async (world) => world.freeze(await world.follower()),
  },
  {
    name: "freeze-clients-server",
    what: "the client's server frozen",
    seconds: 60,
    isInSmall: true,
    promised: election,
    inject: async (world) => world.freeze(await world.cluster.serverOf(daemonName)),
  },
  {
    name: "freeze-node",
    what: "a node frozen",
    seconds: 10,
    promised: unfelt,
    inject: (world) => world.freeze(world.anyNode()),
  },
  {
    name: "freeze-daemon",
    what: "the PKCS#11 daemon frozen",
    seconds: 10,
    promised: { waitS: 5, isOutage: true },
    inject: (world) => world.freeze(daemonName),
  },
  {
    name: "client-in-minority",
    what: "client and one server away from the others",
    seconds: 12,
    needsNetwork: true,
    promised: outage,
    inject: (world) => world.cutOff(clientHost, "nats-1"),
  },
  {
    name: "client-and-nodes-in-minority",
    what: "client, one server and three nodes away from the others",
    seconds: 25,
    needsNetwork: true,
    promised: outage,
    inject: (world) => world.cutOff(clientHost, "nats-1", "n1", "n2", "n3"),
  },
  {
    name: "client-in-majority",
    what: "a server and two nodes away from the others",
    seconds: 15,
    needsNetwork: true,
    promised: election,
    inject: (world) => world.cutOff("nats-3", "n4", "n5"),
  },
  {
    name: "cut-leader",
    what: "the host of the server that leads the requests cut off",
    seconds: 20,
    isInSmall: true,
    needsNetwork: true,
    promised: election,
    inject: async (world) => world.cutOff(await world.leader()),
  },
  {
    name: "cut-server-link",
    what: "the link between two servers cut",
    seconds: 15,
    needsNetwork: true,
    promised: election,
    inject: (world) => world.cutBetween("nats-1", "nats-2"),
  },
  {
    name: "cut-node",
    what: "a node cut off",
    seconds: 10,
    needsNetwork: true,
    promised: unfelt,
    inject: (world) => world.cutOff(world.anyNode()),
  },
  {
    name: "cut-client",
    what: "the client cut off",
    seconds: 12,
    needsNetwork: true,
    promised: { waitS: 5, isOutage: true },
    inject: (world) => world.cutOff(clientHost),
  },
  {
    name: "cut-client-with-server",
    what: "three times: the client with its server and the nodes there cut off, 9 s",
    needsNetwork: true,
    promised: outage,
    inject: async (world) => {
      const notes: string[] = [];
      const outages: Span[] = [];
      for (let times = 0; times < 3; times++) {
        const hosts = await world.aroundTheClient();
        const from = Date.now();
        const { heal } = await world.cutOff(...hosts);
        await sleep(9000);
        await heal();
        notes.push(hosts.join(" "));
        outages.push({ from, to: Date.now() });
        await world.cluster.healthy();
        await world.cluster.signsAgain(Date.now());
      }
      return over(notes.join("; "), outages);
    },
  },
  {
    name: "flap-client",
    what: "the client's link comes and goes, 20 s",
    needsNetwork: true,
    promised: { waitS: 5, isOutage: true },
    inject: (world) => flap(world, clientHost),
  },
  {
    name: "flap-server",
    what: "a server's link comes and goes, 20 s",
    needsNetwork: true,
    promised: election,
    inject: (world) => flap(world, "nats-2"),
  },
  {
    name: "flap-leader",
    what: "the link of the server that leads the requests comes and goes, 20 s",
    needsNetwork: true,
    promised: election,
    inject: async (world) => flap(world, await world.leader()),
  },
  {
    name: "delay-10",
    what: "10 ms between sites and back",
    seconds: 12,
    needsNetwork: true,
    promised: unfelt,
    inject: (world) => world.delay(10),
  },
  {
    name: "delay-50",
    what: "50 ms between sites and back",
    seconds: 12,
    needsNetwork: true,
    promised: unfelt,
    inject: (world) => world.delay(50),
  },
  {
    name: "delay-150",
    what: "150 ms between sites and back",
    seconds: 12,
    needsNetwork: true,
    promised: unfelt,
    inject: (world) => world.delay(150),
  },
  {
    name: "fill-servers-disk",
    what: "a server's disk full until somebody makes room and starts it again",
    seconds: 20,
    needsNetwork: true,
    promised: election,
    inject: async (world) => {
      const { heal, ...injection } = await world.fillDisk("nats-3");
      const byHand = async (): Promise<void> => {
        await heal();
        await sleep(3000);
        await world.cluster.service("nats-3").restart();
      };
      return { ...injection, heal: byHand };
    },
  },
  {
    name: "fill-nodes-disk",
    what: "a node's disk full",
    seconds: 15,
    needsNetwork: true,
    promised: unfelt,
    inject: (world) => world.fillDisk("n5"),
  },
  {
    name: "clock-ahead",
    what: "a node's clock 5 minutes ahead",
    seconds: 10,
    promised: unfelt,
    inject: (world) => world.moveClock("n2", 300),
  },
  {
    name: "clock-behind",
    what: "a node's clock 5 minutes behind",
    seconds: 10,
    promised: unfelt,
    inject: (world) => world.moveClock("n2", -300),
  },
  {
    name: "rolling-restart",
    what: "every node, the daemon, every agent and every server stopped and started, one after the other",
    promised: unfelt,
    inject: rollingRestart,
  },
  {
    name: "kill-daemon-making-keys",
    what: "the daemon killed five times while it makes a key",
    promised: unfelt,
    inject: (world) => killWhileMakingKeys(world, Array(5).fill(daemonName), viaModule),
  },
  {
    name: "kill-node-making-keys",
    what: "a node killed three times while a key is made",
    promised: unfelt,
    inject: (world) =>
      killWhileMakingKeys(world, [world.anyNode(), world.anyNode(), world.anyNode()], viaLibrary),
  },
  {
    name: "storm",
    what: "two minutes of one fault after the other: servers, nodes and the daemon killed, frozen, cut off",
    needsNetwork: true,
    // Their pauses add up.
    promised: { waitS: 25 },
    inject: storm,
  },
  runaway("client-holds", flooderName, "hold", "another client opens connections and closes none"),
  runaway("client-connects", flooderName, "churn", "another client connects as fast as it can"),
  runaway("client-floods", flooderName, "publish", "another client publishes as fast as it can"),
  runaway("node-holds", "n4", "hold", "a node opens connections and closes none"),
  runaway("node-floods", "n3", "publish", "a node publishes as fast as it can"),
];

/** For people. */
export function describeFault({ what, seconds, lastsUntilSigning }: Fault): string {
  if (lastsUntilSigning === true) return `${what}, until every caller has signed again`;
  return seconds === undefined ? what : `${what}, ${seconds} s`;
}

/**
 * A few faults for machines that are busy with other tests. They check the order of events instead of durations: every
 * caller signs again while the fault lasts, and no call fails.
 */
export const smallSchedule: readonly Fault[] = schedule
  .filter(({ isInSmall }) => isInSmall)
  .map(({ seconds: _seconds, ...fault }) => ({
    ...fault,
    promised: { waitS: Infinity },
    lastsUntilSigning: true,
  }));

async function flap(world: World, host: string): Promise<Injection> {
  const gone: Span[] = [];
  for (const end = Date.now() + 20_000; Date.now() < end;) {
    const from = Date.now();
    const { heal } = await world.cutOff(host);
    await sleep(world.time(500, 4000));
    await heal();
    gone.push({ from, to: Date.now() });
    await sleep(world.time(500, 4000));
  }
  return over(`${gone.length} times`, host === clientHost ? gone : []);
}

async function rollingRestart({ cluster }: World): Promise<Injection> {
  const took: string[] = [];
  const restart = async (name: string): Promise<void> => {
    const seconds = await cluster.service(name).restart();
    took.push(`${name} ${seconds.toFixed(1)}`);
  };
  for (const name of nodeNames) {
    await restart(name);
    await cluster.service(name).logged('"serving"');
  }
  await restart(daemonName);
  await cluster.signsAgain(Date.now());
  for (const name of serverNames) {
    await restart(agentOf(name));
    await restart(name);
    await cluster.healthy();
  }
  return over(`seconds to end: ${took.join(", ")}`);
}

async function storm(world: World): Promise<Injection> {
  const { chance } = world;
  const kinds: readonly (() => Promise<Injection>)[] = [
    () => world.kill(chance.pick(serverNames)),
    () => world.kill(world.anyNode()),
    () => world.kill(...chance.shuffled(nodeNames).slice(0, 2)),
    () => world.kill(daemonName),
    () => world.freeze(chance.pick(serverNames)),
    () => world.freeze(world.anyNode()),
    () => world.cutOff(chance.pick(serverNames)),
    () => world.cutOff(world.anyNode()),
  ];
  let times = 0;
  for (const end = Date.now() + 120_000; Date.now() < end; times++) {
    const { heal } = await chance.pick(kinds)();
    await sleep(world.time(1000, 12_000));
    await heal();
    await sleep(world.time(1000, 10_000));
  }
  return over(`${times} faults`);
}
