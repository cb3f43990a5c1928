/** @module What goes wrong with machines and with the broker. */
import { pickClient, type Actions } from "./action.js";
import { restartAccepting } from "./administrator.js";
import { copyOf, type Store } from "./broker.js";
import type { Dice } from "./dice.js";
import { bodyOf } from "./members.js";
import { wait } from "./operations.js";
import type { World } from "./world.js";

const decisions = new Set(["destroyed", "let-go", "kept", "revived", "abandoned"]);

export const machineFaults: Actions = {
  "crash at a write": {
    weight: 4,
    run(world, dice) {
      const how = dice.pick(["kill", "power cut"] as const);
      const nodes = dice.some(world.nodes, dice.oneIn(4) ? world.nodes.length : 1);
      const writes = 1 + dice.below(dice.pick([10, 40]));
      for (const { disk } of nodes) disk.arm(how, writes);
      return `${how} awaits [${nodes.map(({ name }) => name).join()}] after write ${writes}`;
    },
  },
  "stall at a write": {
    weight: 4,
    run(world, dice) {
      const nodes = dice.some(world.nodes, 1 + dice.below(world.nodes.length));
      const writes = nodes.map(({ name, disk }) => {
        const count = 1 + dice.below(20);
        disk.arm("stall", count);
        return `${name} at write ${count}`;
      });
      return `disks will stall: ${writes.join(", ")}`;
    },
  },
  "interrupt after a report": {
    weight: 4,
    run(world, dice) {
      const node = dice.pick(world.honest);
      if (node === undefined) return undefined;
      const word = dice.pick(["ready", "accepted", "accepted", "confirmed", "erased", "scheduled"]);
      const how = dice.pick(["kill", "power cut", "stall"] as const);
      const writes = 1 + dice.below(how === "stall" ? 1 : 6);
      node.trap = { word, how, writes };
      return `${how} awaits ${node.name} at write ${writes}, counted from its next ${word}`;
    },
  },
  "restart nodes": {
    weight: 3,
    run(world, dice) {
      const nodes = dice.some(world.nodes, dice.oneIn(2) ? world.nodes.length : 1);
      for (const node of nodes) world.startNode(node);
      return `[${nodes.map(({ name }) => name).join()}] restart`;
    },
  },
  "restart a client": {
    weight: 1,
    run(world, dice) {
      const client = pickClient(world, dice);
      return client && `${world.startClient(client.name).name} restarts`;
    },
  },
  "cut a link": {
    weight: 2,
    run(world, dice) {
      const members = pickMembers(world, dice);
      for (const member of members) world.broker.cut.add(member);
      return `[${members.join()}] lose their connections`;
    },
  },
  repair: {
    weight: 2,
    run(world, dice) {
      repair(world, dice);
      return "stopped nodes start, disks and links work, and withheld events are stored";
    },
  },
};

export const brokerFaults: Actions = {
  replay: {
    weight: 4,
    run({ broker }, dice) {
      const all = [...broker.archive.values()];
      const wanted = dice.oneIn(3) ? all : all.filter((one) => decisions.has(bodyOf(one).type));
      const replayed = dice.oneIn(4) ? wanted : dice.some(wanted, 1);
      const store = dice.pick([broker.main, ...broker.forks.values()]);
      for (const message of replayed) broker.append(store, message);
      const [first] = replayed;
      const what =
        first && (replayed.length > 1 ? `${replayed.length} events` : bodyOf(first).type);
      return what && `the broker stores ${what} again`;
    },
  },
  withhold: {
    weight: 3,
    run(world, dice) {
      const { broker } = world;
      const members = pickMembers(world, dice);
      for (const one of members) broker.withheld.set(one, broker.withheld.get(one) ?? []);
      broker.hasLied = true;
      return `the broker withholds the events of [${members.join()}]`;
    },
  },
  freeze: {
    weight: 3,
    run(world, dice) {
      const { broker } = world;
      const members = pickMembers(world, dice);
      for (const member of members) broker.frozen.set(member, broker.endFor(member));
      broker.hasLied = true;
      return `the broker shows [${members.join()}] no new events`;
    },
  },
  "hide the next decision": {
    weight: 4,
    run(world, dice) {
      const { broker } = world;
      const isCut = dice.oneIn(2);
      const members = isCut ? dice.some(world.nodeNames, 1) : pickMembers(world, dice);
      broker.beforeStoring = (message) => {
        if (!/(-activated|kept|revived|destroyed)$/.test(bodyOf(message).type)) return;
        broker.beforeStoring = undefined;
        broker.hasLied ||= !isCut;
        for (const member of members) {
          if (isCut) broker.cut.add(member);
          else broker.frozen.set(member, broker.endFor(member));
        }
      };
      return `from the next decision on, [${members.join()}] will ${isCut ? "be cut off" : "see no new events"}`;
    },
  },
  "two histories": {
    weight: 2,
    run(world, dice) {
      const { broker } = world;
      const members = pickMembers(world, dice);
      const fork = copyOf(broker.main);
      for (const member of members) broker.forks.set(member, fork);
      broker.hasLied = broker.hasLostEvents = true;
      world.reach("two histories");
      return `the broker gives [${members.join()}] a history of their own`;
    },
  },
  "roll back": {
    weight: 3,
    async run(world, dice) {
      const { created, messages } = world.broker.main;
      // A copy from just before a client's event is the most dangerous one.
      const events = messages.filter((one) => bodyOf(one).client !== undefined);
      const lost = dice.pick(events.slice(dice.pick([-1, -2, 0])));
      if (lost === undefined) return undefined;
      const store = { created, messages: messages.slice(0, lost.seq - 1) };
      const reaction = await replaceStore(world, dice, store);
      return `the store is rolled back to before ${bodyOf(lost).type} (${lost.seq}); ${reaction}`;
    },
  },
  "lose the store": {
    weight: 2,
    async run(world, dice) {
      const store = { created: world.clock.time(), messages: [] };
      return `the store is replaced by an empty one; ${await replaceStore(world, dice, store)}`;
    },
  },
  "overwrite an event": {
    weight: 1,
    async run(world, dice) {
      const { created, messages } = world.broker.main;
      const hidden = dice.pick(messages.filter((one) => bodyOf(one).client !== undefined));
      const [filler] = messages;
      if (hidden === undefined || filler === undefined) return undefined;
      const store = {
        created,
        messages: messages.with(hidden.seq - 1, { ...filler, seq: hidden.seq }),
      };
      // A running node compares the newest event that it has read, even if it has had no time to write that down.
      for (const { name, link } of world.honest) {
        const facts = world.ledger.of(name);
        if (facts.known?.seq === hidden.seq) facts.known = link?.read.at(-1) ?? facts.known;
      }
      const reaction = await replaceStore(world, dice, store);
      return `the broker overwrites ${bodyOf(hidden).type} (${hidden.seq}); ${reaction}`;
    },
  },
};

/** Ends every fault, except that lost events stay lost and two histories stay apart. */
export function repair(world: World, dice: Dice): void {
  const { broker } = world;
  const cut = new Set(broker.cut);
  broker.cut.clear();
  broker.frozen.clear();
  const withheld = [...broker.withheld];
  broker.withheld.clear();
  for (const [member, messages] of dice.shuffled(withheld)) {
    const late = dice.oneIn(3) ? dice.shuffled(messages) : messages;
    for (const message of late) broker.publish(member, message);
    if (late.length > 0) world.reach("withheld events stored late");
  }
  for (const node of world.nodes) {
    node.disk.resume();
    if (node.link === undefined) world.startNode(node);
    else if (cut.has(node.name)) node.reconnect();
  }
}

async function replaceStore(world: World, dice: Dice, store: Store): Promise<string> {
  world.broker.replace(store);
  for (const name of world.clients.keys()) world.startClient(name);
  const reaction = dice.pick(["reconnect", "restart", "restart", "accept the history"] as const);
  const nodes = dice.some(world.nodes, dice.oneIn(4) ? 1 : world.nodes.length);
  for (const node of world.nodes) {
    if (reaction === "reconnect" || !nodes.includes(node)) node.reconnect();
    else if (reaction === "restart") world.startNode(node);
    else await restartAccepting(world, node);
  }
  if (reaction === "accept the history") world.reach("history accepted");
  const jumps = dice.pick([0, 0, 4]);
  await wait(world, jumps);
  const neglect = jumps > 0 ? "; nobody acts for 2 minutes" : "";
  return `[${nodes.map(({ name }) => name).join()}] ${reaction}${neglect}`;
}

function pickMembers(world: World, dice: Dice): string[] {
  if (dice.oneIn(2)) return dice.some([...world.clients.keys()], 1);
  const all = [...world.nodeNames, ...world.clients.keys()];
  return dice.some(all, 1 + dice.below(dice.oneIn(2) ? 2 : all.length - 1));
}
