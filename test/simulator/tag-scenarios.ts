/** @module Runs in which a key begins to require round tags, and a client or the broker tries to undo that. */
import { roundTagsField } from "../../src/client/keys/round-tags.js";
import { requiresRoundTags } from "../../src/keys/dealing.js";
import { addScheme, schemeOf } from "../../src/scheme/index.js";
import { addJointScheme, jointSchemeOf } from "../../src/scheme/party-schemes.js";
import { signClusterEvent } from "../../src/streams/wire/cluster-events.js";
import { copyOf } from "./broker.js";
import { Dealer } from "./dealer.js";
import { identityOf } from "./members.js";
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

/** Returns whether the key has a new dealing. By default, the product decides whether its record has the field. */
async function change(world: World, work: Work, fields?: object): Promise<boolean> {
  const [alice, before] = [world.clients.get("alice")!, recordOf(world)?.dealing.hash];
  const own = { ...ecdsa, ...(fields ?? roundTagsField(alice.bus, ecdsa.algorithm)) };
  world.command(alice, () => work(new Dealer(world, alice, world.keyIds.at(-1)!, own), world));
  await world.run();
  await seconds(world, 3);
  return recordOf(world)?.dealing.hash !== before;
}

async function turnOn(world: World, work: Work): Promise<void> {
  const event = signClusterEvent(identityOf("bob"), { type: "tags-required", client: "bob" });
  world.broker.publish("bob", event);
  await seconds(world, 2);
  if (!(await change(world, work))) world.violate("recovery", "a dealing with tags fails");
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
      if (!(await change(world, work, { roundTags: undefined })))
        world.violate("recovery", "a client of the previous release cannot change the key");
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
