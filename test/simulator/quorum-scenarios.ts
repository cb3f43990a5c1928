/** @module Runs in which only a quorum of the nodes can generate a key. The product chooses the nodes of each attempt. */
import { defaultMinimum, mayUseQuorum } from "../../src/client/keygen/minimum.js";
import { NodeChooser } from "../../src/client/keygen/node-choice.js";
import { holderNames } from "../../src/keys/dealing.js";
import { jointsOf, redealsOf } from "../../src/keys/key-record.js";
import { approve, approveRoster } from "./administrator.js";
import { asNode } from "./attacker.js";
import { bodyOf, custodians, entryOf } from "./members.js";
import { wait } from "./operations.js";
import type { Plan } from "./plan.js";
import { propose, seconds } from "./roster-actions.js";
import {
  generate,
  recordOf,
  requireNoStrayShare,
  requirePremise,
  requireSigning,
  reshare,
  scripted,
} from "./script.js";
import type { World } from "./world.js";

/** Makes attempts as a client does. `duringWait` runs if the client waits for absent nodes. */
async function generateWithThoseUp(
  world: World,
  hasBackup: boolean = true,
  duringWait?: () => void,
): Promise<void> {
  const [all, { threshold }] = [world.nodeNames, world.setup];
  const backup = hasBackup ? { ...custodians, directory: "" } : undefined;
  const fewest = mayUseQuorum(world.cluster.keys, threshold, { backup }) ? threshold : undefined;
  const isGone = (node: string): boolean => !world.node(node).isResponsive;
  const chooser = new NodeChooser(
    all,
    { minimum: defaultMinimum(all.length, threshold), fewest },
    {
      isGone,
      isOutOfService: isGone,
      async wait(isEnough) {
        if (isEnough()) return;
        duringWait?.();
        await seconds(world, 2);
      },
    },
  );
  while (recordOf(world)?.state !== "active" && world.violation === undefined) {
    const { outcome, nodes } = await chooser.choose();
    if (outcome !== "try") return;
    chooser.noteAttempt(nodes);
    const absent = all.filter((node) => !nodes.includes(node));
    await generate(world, all, hasBackup, false, absent);
    for (const joint of jointsOf(recordOf(world)!)) chooser.disputes.addEnding(joint);
  }
}

function requireHolders(
  world: World,
  wanted: string,
  kind: "no loss" | "secrecy" | "recovery",
): void {
  const record = recordOf(world);
  const holders = record?.state === "active" ? holderNames(record.dealing).join() : "";
  if (holders !== wanted) world.violate(kind, `[${holders}] hold the key instead of [${wanted}]`);
}

/** n3 ends each attempt that includes it, when it sees an event of this type. */
function refuseAt(world: World, type: string, blames?: string[]): void {
  const { broker, ledger } = world;
  broker.intercept = (payload, pass) => {
    const body = bodyOf({ payload });
    if (body.type !== type || body.node !== "n3") return false;
    if (type !== "joint-ready") pass();
    const refusal = { type: "joint-refused", proposal: body.proposal, reason: "simulated", blames };
    if (ledger.events.has(body.proposal)) asNode(world, "n3", body.key, refusal);
    return true;
  };
}

/** Starts with a 3-of-5 key that n4 and n5 have missed. They then return. */
function afterOutage(script: (world: World) => Promise<void>): Plan {
  return scripted({ nodes: 5, threshold: 3 }, async (world) => {
    for (const node of ["n4", "n5"]) world.node(node).stop();
    await generateWithThoseUp(world);
    requireHolders(world, "n1,n2,n3", "recovery");
    for (const node of ["n4", "n5"]) world.startNode(world.node(node));
    await wait(world, 1);
    await script(world);
    requireSigning(world);
  });
}

const ofThree = (script: (world: World) => Promise<void>): Plan =>
  scripted({ nodes: 3, threshold: 2 }, script);

export const quorumScenarios: Readonly<Record<string, Plan>> = {
  "quorum: no backup": ofThree(async (world) => {
    world.node("n3").stop();
    await generateWithThoseUp(world, false);
    requireHolders(world, "", "no loss");
  }),
  "quorum: a node returns during the wait": ofThree(async (world) => {
    world.node("n3").stop();
    await generateWithThoseUp(world, true, () => world.startNode(world.node("n3")));
    requireHolders(world, "n1,n2,n3", "no loss");
  }),
  "quorum: a node refuses to join": ofThree(async (world) => {
    refuseAt(world, "joint-ready");
    await generateWithThoseUp(world);
    if (world.keyIds.length > 2) world.violate("recovery", "n3 got another attempt");
    requireHolders(world, "n1,n2", "recovery");
  }),
  "quorum: a node keeps failing after it has joined": ofThree(async (world) => {
    refuseAt(world, "joint-dealt");
    await generateWithThoseUp(world);
    requireHolders(world, "n1,n2", "recovery");
  }),
  "quorum: a node keeps accusing all others": ofThree(async (world) => {
    refuseAt(world, "joint-dealt", ["n1", "n2"]);
    await generateWithThoseUp(world);
    requireHolders(world, "n1,n2", "recovery");
  }),
  "quorum: a node accuses each other in turn": ofThree(async (world) => {
    refuseAt(world, "joint-dealt", ["n1"]);
    await generateWithThoseUp(world, true, () => refuseAt(world, "joint-dealt", ["n2"]));
    requireHolders(world, "n1,n2", "recovery");
  }),
  "quorum: a node keeps accusing one other": ofThree(async (world) => {
    refuseAt(world, "joint-dealt", ["n1"]);
    await generateWithThoseUp(world);
    requireHolders(world, "", "no loss");
  }),
  "quorum: a false complaint": ofThree(async (world) => {
    refuseAt(world, "joint-dealt", ["n1"]);
    let attempts = 0;
    // It stops complaining after the first attempt, which would leave n1 without a share.
    await generateWithThoseUp(world, true, () => {
      attempts = world.keyIds.length;
      world.broker.intercept = undefined;
    });
    requirePremise(attempts === 1, "the complaint ends the first attempt");
    requireHolders(world, "n1,n2,n3", "no loss");
  }),
  "quorum: shares only after approval": afterOutage(async (world) => {
    await reshare(world, world.nodeNames, ["n1", "n2", "n4", "n5"], ["n4", "n5"]);
    requireHolders(world, "n1,n2,n3", "secrecy");
    approve(world, "n3", redealsOf(recordOf(world)!)[0]!.hash);
    // The approval, the resharing and the erasure take more than nine hops.
    await seconds(world, 4);
    requireHolders(world, "n1,n2,n3,n4,n5", "recovery");
    requireNoStrayShare(world, []);
  }),
  "quorum: no shares through a replacement": afterOutage(async (world) => {
    const { facts } = propose(world, {
      add: [{ role: "node", ...entryOf("n6") }],
      replaces: "n1",
      settings: { destroyDelayDays: 1, keys: {} },
    });
    await seconds(world, 1);
    for (const node of facts.before!.nodes) approveRoster(world, node, facts);
    await seconds(world, 3);
    await reshare(world, ["n2", "n3", "n4", "n5", "n6"], [], ["n4", "n5"]);
    requireHolders(world, "n1,n2,n3", "secrecy");
  }),
};
