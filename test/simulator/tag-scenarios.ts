/** @module Runs in which a key begins to require round tags, and a client or the broker tries to undo that. */
import { requiresRoundTags } from "../../src/keys/dealing.js";
import { addScheme, schemeOf } from "../../src/scheme/index.js";
import { addJointScheme, jointSchemeOf } from "../../src/scheme/party-schemes.js";
import { copyOf } from "./broker.js";
import { Dealer } from "./dealer.js";
import type { Plan } from "./plan.js";
import { seconds } from "./roster-actions.js";
import { schemeName } from "./scheme.js";
import { recordOf, requirePremise, requireSigning, scripted, show } from "./script.js";
import type { World } from "./world.js";

const ecdsa = { ...schemeName, algorithm: "p256" };
addScheme({ ...schemeOf(schemeName)!, ...ecdsa });
addJointScheme(ecdsa, jointSchemeOf(schemeName)!);

const sharing = { parties: ["n1", "n2", "n3"], threshold: 2 };
type Work = (dealer: Dealer, world: World) => Promise<void>;

const refresh: Work = (dealer, world) => dealer.refresh(recordOf(world)!, [1, 2]);
const redealBy =
  (approvers?: readonly string[]): Work =>
  (dealer, world) => {
    const record = recordOf(world)!;
    return dealer.redeal(record, { ...sharing, base: record.dealing, lost: [], approvers });
  };
const [reshare, restore] = [redealBy(sharing.parties), redealBy()];

/** Returns whether the key has a new dealing. */
async function change(world: World, work: Work, roundTags?: true): Promise<boolean> {
  const [alice, before] = [world.clients.get("alice")!, recordOf(world)?.dealing.hash];
  const own = { ...ecdsa, roundTags };
  world.command(alice, () => work(new Dealer(world, alice, world.keyIds.at(-1)!, own), world));
  await world.run();
  await seconds(world, 3);
  return recordOf(world)?.dealing.hash !== before;
}

async function turnOn(world: World, work: Work): Promise<void> {
  if (!(await change(world, work, true))) world.violate("recovery", "a dealing with tags fails");
  requireTags(world);
}

function requireTags(world: World): void {
  if (!requiresRoundTags(recordOf(world)!.dealing))
    world.violate("protection", "the key signs without round tags");
  requireSigning(world);
}

function withUntaggedKey(script: (world: World) => Promise<void>): Plan {
  return scripted({ nodes: 3, threshold: 2 }, async (world) => {
    world.keyIds.push(world.entropy.bytes(16).toString("hex"));
    const traits = { isImported: false, isUndestroyable: false, hasCustodians: true };
    await change(world, (dealer) => dealer.generate({ ...sharing, ...traits }));
    requirePremise(!requiresRoundTags(recordOf(world)!.dealing), "the key starts without tags");
    await script(world);
  });
}

export const tagScenarios: Readonly<Record<string, Plan>> = {
  "tags: a client omits them": withUntaggedKey(async (world) => {
    await turnOn(world, refresh);
    for (const work of [refresh, reshare, restore]) {
      if (!(await change(world, work)))
        world.violate("recovery", "a client that omits the tags cannot change the key");
      requireTags(world);
    }
  }),
  "tags: a restore in an earlier history": withUntaggedKey(async (world) => {
    const earlier = copyOf(world.broker.main);
    await turnOn(world, refresh);
    await show(world, earlier, true);
    if (await change(world, restore)) requireTags(world);
    await turnOn(world, restore);
  }),
};
