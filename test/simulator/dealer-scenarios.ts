/** @module Runs with a list of dealers. The scripted clients never check that list, so only the nodes enforce it. */
import type { RosterChange } from "../../src/identity/roster-change.js";
import { approveRoster } from "./administrator.js";
import { Dealer } from "./dealer.js";
import { bodyOf } from "./members.js";
import type { Plan } from "./plan.js";
import { propose, seconds } from "./roster-actions.js";
import {
  generate,
  recordOf,
  refresh,
  requirePremise,
  requireSigning,
  requireSuccess,
  reshare,
  scripted,
} from "./script.js";
import type { World } from "./world.js";

const parties = ["n1", "n2", "n3"];
const setup = { nodes: 3, threshold: 2 };

/** After a violation, the world delivers no more messages. */
function assume(world: World, holds: boolean, what: string): void {
  requirePremise(holds || world.violation !== undefined, what);
}

async function adopt(world: World, change: Partial<RosterChange>): Promise<void> {
  const { facts } = propose(world, change);
  await seconds(world, 2);
  for (const node of parties) approveRoster(world, node, facts);
  await seconds(world, 4);
  const isAdopted = parties.every((node) => world.rosters.of(node) === facts);
  assume(world, isAdopted, "all nodes adopt the roster");
}

const importKey = (world: World): Promise<void> => generate(world, parties, true, true);

/** Without approvers, this is a restore. Returns whether the key has new shares. */
async function reconstruct(world: World, name: string, approvers?: string[]): Promise<boolean> {
  const [client, record] = [world.clients.get(name)!, recordOf(world)!];
  const base = record.dealing;
  const move = { parties, threshold: 2, base, lost: [], approvers, wantsDealer: true };
  world.command(client, () => new Dealer(world, client, record.keyId).redeal(record, move));
  await world.run();
  // An unanswered request expires.
  await world.tick(60_000);
  await world.run();
  return recordOf(world)!.dealing.hash !== base.hash;
}

/** The invariant **membership** judges what alice achieves. */
async function unlistedClient(world: World): Promise<void> {
  await importKey(world);
  await adopt(world, { dealers: ["bob"] });
  for (const node of world.nodes) world.startNode(node);
  await world.run();
  requireSigning(world);
  for (const approvers of [parties, undefined]) {
    await reconstruct(world, "alice", approvers);
    assume(world, await reconstruct(world, "bob", approvers), "a dealer reconstructs the key");
  }
  await requireSuccess(world, () => refresh(world));
  await requireSuccess(world, () => reshare(world, parties));
  await importKey(world);
  await requireSuccess(world, () => generate(world, parties));
}

async function removalWhileDealing(world: World): Promise<void> {
  const held: (() => void)[] = [];
  world.broker.intercept = (payload, pass) =>
    bodyOf({ payload }).type === "ready" && held.push(pass) > 0;
  await importKey(world);
  assume(world, held.length >= parties.length, "all nodes have one-time keys");
  await adopt(world, { dealers: ["bob"] });
  world.broker.intercept = undefined;
  for (const pass of held) pass();
  await world.run();
  if (recordOf(world)?.state === "active")
    world.violate("membership", "the nodes take shares from a former dealer");
}

async function lastDealerRetired(world: World): Promise<void> {
  await adopt(world, { dealers: ["bob"] });
  await adopt(world, { retire: ["bob"] });
  await importKey(world);
  await adopt(world, { dealers: ["alice"] });
  await importKey(world);
  if (recordOf(world)?.state !== "active") world.violate("exit", "a new dealer cannot deal");
}

export const dealerScenarios: Readonly<Record<string, Plan>> = {
  "dealers: an unlisted client": scripted(setup, unlistedClient),
  "dealers: removal during a dealing": scripted(setup, removalWhileDealing),
  "dealers: the last one is retired": scripted(setup, lastDealerRetired),
};
