/** @module Runs in which the roster changes the custodians. The scripted client always asks for the first ones, as an outdated host would. */
import type { RosterChange } from "../../src/identity/roster-change.js";
import { approveRoster } from "./administrator.js";
import { accomplices } from "./attacker.js";
import { custodians } from "./members.js";
import type { Plan } from "./plan.js";
import { custodianChange, propose, seconds } from "./roster-actions.js";
import { generate, recordOf, requirePremise, scripted } from "./script.js";
import type { World } from "./world.js";

const parties = ["n1", "n2", "n3"];
const quorum = ["n1", "n2"];
const setup = { nodes: 3, threshold: 2 };

/** Returns whether n1 has adopted the change. */
async function approve(
  world: World,
  change: Partial<RosterChange>,
  approvers: readonly string[],
): Promise<boolean> {
  const { facts } = propose(world, change);
  await seconds(world, 2);
  for (const node of approvers) approveRoster(world, node, facts);
  await seconds(world, 4);
  return world.rosters.of("n1") === facts;
}

async function adopt(...args: Parameters<typeof approve>): Promise<void> {
  // After a violation, the world delivers no more messages.
  requirePremise(
    (await approve(...args)) || args[0].violation !== undefined,
    "n1 adopts the roster",
  );
}

async function generateWithBackup(world: World): Promise<void> {
  await generate(world, parties, true);
  await world.tick(60_000);
  await world.run();
}

async function requireBackedUpKey(world: World): Promise<void> {
  await generateWithBackup(world);
  if (recordOf(world)?.state !== "active")
    world.violate("exit", "the nodes generate no key for the custodians that all have approved");
}

async function withoutOneNode(world: World): Promise<void> {
  await approve(world, custodianChange(accomplices), quorum);
  await requireBackedUpKey(world);
  await adopt(world, custodianChange(accomplices), parties);
  await generateWithBackup(world);
}

async function whileRetired(world: World): Promise<void> {
  await adopt(world, custodianChange(accomplices), parties);
  await adopt(world, { retire: ["n3"], ...custodianChange(custodians) }, quorum);
  await adopt(world, { reinstate: ["n3"] }, quorum);
  await generateWithBackup(world);
  await adopt(world, custodianChange(custodians), parties);
  await requireBackedUpKey(world);
}

export const custodianScenarios: Readonly<Record<string, Plan>> = {
  "custodians: one node does not approve": scripted(setup, withoutOneNode),
  "custodians: changed while a node is retired": scripted(setup, whileRetired),
};
