/** @module Changes of the roster, and attacks on them. */
import { approvalOf } from "../../src/identity/roster.js";
import { proposalFor, type RosterChange } from "../../src/identity/roster-change.js";
import { custodianSetFields } from "../../src/keys/backups.js";
import { neverHolders } from "../../src/keys/dealing.js";
import { guardInForce } from "../../src/keys/guard-record.js";
import type { CustodianSet } from "../../src/keys/key-record.js";
import { nodesAfterMove, successionOf } from "../../src/keys/replacement.js";
import {
  signClusterEvent,
  type ClusterEventFields,
} from "../../src/streams/wire/cluster-events.js";
import { pickKey, type Actions } from "./action.js";
import { approveRoster, rejectRoster } from "./administrator.js";
import { accomplices, asClient, asNode, wishFor } from "./attacker.js";
import { Dealer } from "./dealer.js";
import type { Dice } from "./dice.js";
import { firstProposal } from "./events.js";
import { attempt } from "./joint-attacks.js";
import { bodyOf, custodians, entryOf, identityOf, token } from "./members.js";
import { pickSharing } from "./operations.js";
import type { RosterFacts } from "./roster-ledger.js";
import type { World } from "./world.js";

type Change = Partial<RosterChange>;
const names = ["n6", "n7", "na", "nb"];

export const tokenActions: Actions = {
  "change the token's clients": {
    weight: 3,
    async run(world, dice) {
      const change = tokenChange(dice);
      return `the operator proposes the clients [${change.tokens?.[0]?.clients.join()}], ${await carryOut(world, dice, [change])}`;
    },
  },
};

export const rosterActions: Actions = {
  "change the dealers": {
    weight: 0,
    async run(world, dice) {
      const isLifted = world.rosters.of().dealers !== undefined && dice.oneIn(3);
      const change: Change = isLifted
        ? { anyDealer: true }
        : { dealers: dice.pick([["alice"], ["bob"], []]) };
      return `the operator proposes ${JSON.stringify(change)}, ${await carryOut(world, dice, [change])}`;
    },
  },
  "change the custodians": {
    weight: 0,
    async run(world, dice) {
      const set = dice.pick([custodians, accomplices]);
      return `the operator proposes the custodians [${set.custodians.map(({ name }) => name).join()}], ${await carryOut(world, dice, [custodianChange(set)])}`;
    },
  },
  "rival proposals": {
    weight: 2,
    run: async (world, dice) =>
      `the operator makes two proposals, ${await carryOut(world, dice, [tokenChange(dice), tokenChange(dice)])}`,
  },
  "replace a node": {
    weight: 4,
    async run(world, dice) {
      const change = replacement(world, dice);
      if (change === undefined) return undefined;
      // The members refuse this now, and must still refuse it in a replay that knows the new node.
      const parties = [...world.rosters.of().nodes, change.add![0]!.name];
      asClient(world, "mallory", dice.bytes(16).toString("hex"), {
        ...firstProposal({ parties, threshold: parties.length }),
        token: "other",
      });
      return `the operator proposes that ${parties.at(-1)} replace ${change.replaces}, ${await carryOut(world, dice, [change])}`;
    },
  },
  "follow a replacement": {
    weight: 4,
    async run(world, dice) {
      const { client, record, name } = pickKey(world, dice, "active") ?? {};
      const hasReplaced = client?.bus.cluster.rosters.some(({ change }) => change?.replaces);
      const parties =
        client && record && hasReplaced ? nodesAfterMove(client.bus.cluster, record) : undefined;
      if (client === undefined || record === undefined || parties === undefined) return undefined;
      if (guardInForce(record) !== undefined) world.reach("replacement without the approvers");
      const late = dice.oneIn(2) ? world.nodeNames : [];
      for (const node of late) approveRoster(world, node, world.rosters.of(node));
      await seconds(world, 1);
      const { dealing: base } = record;
      const lost = base.parties.filter((node) => !parties.includes(node) && dice.oneIn(2));
      world.command(client, async () => {
        await new Dealer(world, client, record.keyId).redeal(record, {
          parties,
          threshold: base.threshold,
          base,
          lost,
          ...(parties.join() === base.parties.join() && { absent: neverHolders(base) }),
          approvers: [],
        });
        world.reach("key followed a replacement");
      });
      return `${client.name} reshares ${name} to [${parties.join()}], after late approvals by [${late.join()}]`;
    },
  },
  "resharing beyond a replacement": {
    weight: 3,
    async run(world, dice) {
      const { client: reader, record, name } = pickKey(world, dice, "active") ?? {};
      const parties = reader && record && successionOf(reader.bus.cluster, record)?.nodes;
      if (
        reader === undefined ||
        record === undefined ||
        parties === undefined ||
        !world.setup.isBobStolen
      )
        return undefined;
      const { hash: proposal, holders, threshold } = record.dealing;
      const key = record.keyId;
      const [sharing, more] = dice.pick([
        [pickSharing(world, dice), {}],
        [{ parties, threshold: threshold + 1 }, {}],
        [{ parties, threshold }, custodianSetFields(accomplices)],
      ] as const);
      const redeal = asClient(world, "bob", key, {
        ...wishFor(world, dice, proposal, sharing),
        ...more,
        type: "reshare-proposed",
        sealingKey: undefined,
      });
      for (const { name: node } of world.hostile)
        asNode(world, node, key, { type: "redeal-approved", proposal: redeal });
      await seconds(world, 2);
      world.reach("resharing beyond a replacement");
      const terms = { proposal, dealers: dice.some(holders, threshold), redeal };
      return `the attacker as bob reshares ${name} to ${sharing.threshold} of [${sharing.parties.join()}], and ${attempt(world, dice, { reader, client: "bob", key }, terms)}`;
    },
  },
  "hostile roster": {
    weight: 3,
    async run(world, dice) {
      const byHand = dice.oneIn(3) ? ({ byHand: true } as const) : {};
      const { proposal, facts } = propose(world, {
        tokens: [{ name: token, clients: ["alice", "mallory"] }],
        ...byHand,
      });
      await seconds(world, 1);
      const hostile = world.hostile.map(({ name }) => name);
      const serving = hostile.filter((node) => facts.nodes.includes(node));
      const careless = dice
        .some(world.honest, world.rosters.quorum - 1 - serving.length)
        .map(({ name }) => name);
      for (const node of careless) approveRoster(world, node, facts);
      await seconds(world, 1);
      for (const node of hostile)
        publish(world, node, {
          type: "roster-approved",
          node,
          roster: facts.hash,
          approval: approvalOf(node, identityOf(node), facts.hash),
        });
      const seen = [...world.broker.archive.values()]
        .map(bodyOf)
        .flatMap((one) => (one.roster === facts.hash ? one.approval! : []));
      for (const node of hostile) {
        for (const approvals of [[], seen, [...seen, ...seen]])
          publish(world, node, { type: "roster-adopted", node, proposal, approvals });
      }
      await seconds(world, 1);
      world.reach("hostile roster");
      return `the attacker proposes to admit mallory, approved by [${[...careless, ...hostile].join()}]`;
    },
  },
};

export function custodianChange({ custodians: people, opening }: CustodianSet): Change {
  return { custodians: people, custodianThreshold: opening };
}

function tokenChange(dice: Dice): Change {
  const honest = dice.pick([["alice", "bob"], ["alice"], ["bob"]]);
  return { tokens: [{ name: token, clients: dice.oneIn(2) ? [...honest, "mallory"] : honest }] };
}

function replacement(world: World, dice: Dice): Change | undefined {
  const name = names.find((one) => !world.nodeNames.includes(one));
  const replaces = dice.pick(world.rosters.of().nodes)!;
  return name === undefined
    ? undefined
    : {
        add: [{ role: "node", ...entryOf(name) }],
        replaces,
        settings: { destroyDelayDays: 1, keys: {} },
      };
}

async function carryOut(world: World, dice: Dice, changes: readonly Change[]): Promise<string> {
  const proposed = changes.map((change) => propose(world, change).facts);
  await seconds(world, 1);
  const lists = proposed.map((facts) => {
    const approvers = dice.some(
      facts.before!.nodes,
      world.rosters.quorum + dice.pick([-1, 0, 0, 1, 2, 2]),
    );
    for (const node of approvers) approveRoster(world, node, facts);
    for (const node of facts.before!.nodes.filter((one) => !approvers.includes(one)))
      rejectRoster(world, node, facts);
    for (const { name: node } of world.hostile)
      publish(world, node, { type: "roster-rejected", node, roster: facts.hash });
    return `[${approvers.join()}]`;
  });
  await seconds(world, dice.pick([1, 3, 3, 3]));
  world.rosters.checkRejections();
  return `approved by ${lists.join(" and ")}`;
}

export function propose(world: World, change: Change): { proposal: string; facts: RosterFacts } {
  const proposal = proposalFor(world.cluster.roster!, change);
  const facts = world.rosters.proposed(proposal);
  announce(world, proposal);
  return { proposal, facts };
}

export function announce(world: World, proposal: string): void {
  const message = signClusterEvent(identityOf("op"), {
    type: "roster-proposed",
    operator: "op",
    proposal,
  });
  for (const store of new Set([world.broker.main, ...world.broker.forks.values()]))
    world.broker.append(store, message);
}

export function publish(world: World, node: string, fields: ClusterEventFields): void {
  world.broker.publish("mallory", signClusterEvent(identityOf(node), fields));
}

export async function seconds(world: World, count: number): Promise<void> {
  for (let second = 0; second < count; second++) {
    await world.run(3);
    await world.tick(1000);
  }
}
