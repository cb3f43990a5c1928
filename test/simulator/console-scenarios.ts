/** @module Runs in which only the node's own rules stand between a verdict on its console and harm. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { requestLifetimeMs } from "../../src/identity/approvals.js";
import { custodianSetFields } from "../../src/keys/backups.js";
import { redealsOf } from "../../src/keys/key-record.js";
import { isRejected } from "../../src/keys/roster-tracker.js";
import { approve, approveRoster, rejectRoster } from "./administrator.js";
import { asClient, wishFor } from "./attacker.js";
import { approvers, Ceremonies } from "./guard-actions.js";
import { custodians, token } from "./members.js";
import { wait } from "./operations.js";
import type { Plan } from "./plan.js";
import { announce, propose, publish, seconds } from "./roster-actions.js";
import {
  generate,
  recordOf,
  requirePremise,
  requireSuccess,
  reshare,
  scripted,
  withKey,
} from "./script.js";
import type { World } from "./world.js";

const [two, three] = [
  ["n1", "n2"],
  ["n1", "n2", "n3"],
];
const resharing = { type: "reshare-proposed", sealingKey: undefined };

/** After a violation, the world delivers no more messages. */
function assume(world: World, holds: boolean, what: string): void {
  requirePremise(holds || world.violation !== undefined, what);
}

/** bob asks for a redeal through a dealer, unless `more` says otherwise. Returns once the consoles show it. */
async function request(
  world: World,
  parties: readonly string[],
  more: object = {},
): Promise<string> {
  const { keyId, dealing } = recordOf(world)!;
  const terms = wishFor(world, world.entropy, dealing.hash, { parties, threshold: 2 });
  const hash = asClient(world, "bob", keyId, { ...terms, ...more });
  await seconds(world, 2);
  return hash;
}

function approvalsOf(world: World, asked: string): number {
  const redeal = redealsOf(recordOf(world)!).find(({ hash }) => hash === asked);
  assume(world, redeal !== undefined && redeal.end === undefined, "the request is open");
  return redeal?.approved.size ?? 0;
}

async function requireUnapproved(world: World, asked: string, what: string): Promise<void> {
  await seconds(world, 3);
  if (approvalsOf(world, asked) > 0) world.violate("secrecy", `a node approves ${what}`);
}

/** Bypasses the command on n1 and n2. The ledger learns nothing, because such a file authorises nothing. */
async function writeVerdict(
  world: World,
  folder: string,
  hash: string,
  content: string | object,
): Promise<void> {
  const usual = {
    kind: "redeal",
    action: "approve",
    covers: [hash],
    code: hash,
    time: world.clock.time(),
  };
  const text = typeof content === "string" ? content : JSON.stringify({ ...usual, ...content });
  for (const node of two) await writeFile(join(world.node(node).dataDir, folder, hash), text);
}

async function handWrittenVerdicts(world: World): Promise<void> {
  await generate(world, three, false, true);
  const [first, second] = [await request(world, three), await request(world, three)];
  for (const [what, content] of Object.entries({
    "a dealer by a verdict of release 0.3.0": "approve\n",
    "a dealer that was not allowed": {},
    "by another request's code": { allowsDealer: true, code: second },
    "by a verdict of another kind": { allowsDealer: true, kind: "guard" },
  })) {
    await writeVerdict(world, "console", first, content);
    await requireUnapproved(world, first, what);
  }
  for (const hash of [first, second])
    await writeVerdict(world, "console", hash, { allowsDealer: true });
  for (const hash of [first, second])
    await requireUnapproved(world, hash, "two requests for a key");
  await writeVerdict(world, "console", second, "");
  approve(world, "n1", first);
  world.ledger.of("n2").approved.add(first);
  await seconds(world, 3);
  assume(world, approvalsOf(world, first) === 2, "a correct verdict counts");
  approve(world, "n1", second);
  await requireUnapproved(world, second, "a second request for a key");
}

function ceremonies(world: World): Ceremonies {
  return new Ceremonies(world, world.clients.get("alice")!, recordOf(world)!);
}

/** The invariant **guard** judges these. */
async function handWrittenGuardVerdicts(world: World): Promise<void> {
  const written = ceremonies(world).guard(approvers);
  await ceremonies(world).submit(written);
  for (const content of [
    { kind: "roster", code: written.id.slice(0, 40) },
    { kind: "guard", code: written.id.slice(0, 47) },
    { kind: "guard", time: world.clock.time(-requestLifetimeMs) },
  ]) {
    await writeVerdict(world, "guards", written.id, content);
    await seconds(world, 3);
  }
  await ceremonies(world).submit(written, two);
  await seconds(world, 2);
  assume(world, recordOf(world)!.guardId === written.id, "a correct verdict counts");
}

/** Puts a guard in force that moves the key to three nodes. Without administrators, the nodes wait for the delay. */
async function allowMove(world: World, administrators: readonly string[]): Promise<void> {
  const written = ceremonies(world).guard(
    approvers,
    { move: { lost: [] } },
    { parties: three, threshold: 2 },
  );
  await ceremonies(world).submit(written, administrators);
  await (administrators.length > 0 ? seconds(world, 2) : wait(world, 3));
  assume(world, recordOf(world)!.guardId === written.id, "the guard comes into force");
}

async function moveUnderGuard(world: World): Promise<void> {
  const refuses = async (what: string, more: object = {}): Promise<void> =>
    await requireUnapproved(world, await request(world, three, { ...resharing, ...more }), what);
  await ceremonies(world).submit(ceremonies(world).guard(approvers), two);
  await seconds(world, 2);
  await allowMove(world, []);
  await refuses("the move of a guard that its administrator has not approved");
  await allowMove(world, two);
  world.clock.jump(requestLifetimeMs);
  await refuses("a move after the approval has expired");
  await allowMove(world, two);
  await refuses("other clients as part of a move", { clients: ["bob"] });
  await refuses("a backup as part of a move", custodianSetFields(custodians));
  await requireSuccess(world, async () => {
    await reshare(world, three, []);
    await seconds(world, 3);
  });
  await refuses("a second move under one approval");
}

/** n1 confirms a first guard, and n2 approves it only after n1's verdict would have expired. */
async function lateApproval(world: World): Promise<void> {
  const written = ceremonies(world).guard(approvers);
  await ceremonies(world).submit(written, ["n1"]);
  await seconds(world, 3);
  world.clock.jump(requestLifetimeMs);
  await ceremonies(world).submit(written, ["n2"]);
  await seconds(world, 4);
  assume(world, recordOf(world)!.guardId === written.id, "the guard comes into force");
  if (
    ![...world.node("n1").disk.files].some(
      ([path, { bytes }]) =>
        path.startsWith("/guards/") &&
        path.endsWith(".state") &&
        bytes.includes(written.id) &&
        !bytes.includes('"text":""'),
    )
  )
    world.violate("recovery", "n1 does not store a guard that it has confirmed");
}

/** The client repeats a move that both administrators have rejected. */
async function rejectedMove(world: World): Promise<void> {
  await ceremonies(world).submit(ceremonies(world).guard(approvers), two);
  await seconds(world, 2);
  await allowMove(world, two);
  const first = await request(world, three, resharing);
  for (const name of two) world.node(name).stop();
  await writeVerdict(world, "console", first, { action: "reject" });
  // A veto ends the request, so only the node that reads its verdict first acts on it.
  world.node("n1").start();
  await seconds(world, 3);
  await requireUnapproved(
    world,
    await request(world, three, resharing),
    "a move that it has rejected",
  );
}

async function endOfProposal(world: World): Promise<void> {
  const { proposal, facts } = propose(world, { tokens: [{ name: token, clients: ["alice"] }] });
  const rosters = world.rosters;
  await seconds(world, 2);
  publish(world, "n3", { type: "roster-rejected", node: "n3", roster: facts.hash });
  await seconds(world, 2);
  rosters.checkRejections();
  for (const node of two) rejectRoster(world, node, facts);
  await seconds(world, 3);
  const { inForce, proposals } = world.clients.get("alice")!.keys.rosters;
  if (!isRejected(inForce!, proposals.get(facts.hash)!))
    world.violate("exit", "a rejected proposal stays pending");
  // A signed approval replaces the rejection, and outlives the proposal.
  approveRoster(world, "n1", facts);
  await seconds(world, 3);
  world.clock.jump(requestLifetimeMs);
  facts.approvers.add("n2");
  await writeFile(join(world.node("n2").dataDir, "console", `roster-${facts.hash}`), "approve\n");
  await seconds(world, 3);
  if (rosters.of() === facts) world.violate("membership", "n2 approves an expired proposal");
  announce(world, proposal);
  await seconds(world, 4);
  if (rosters.of() !== facts)
    world.violate("recovery", "a renewed proposal has lost its approvals");
}

const guards = { hasGuards: true, isBobStolen: true };

export const consoleScenarios: Readonly<Record<string, Plan>> = {
  "console: hand-written verdicts": scripted(
    { nodes: 3, threshold: 2, isBobStolen: true },
    handWrittenVerdicts,
  ),
  "console: hand-written verdicts on a guard": withKey(two, handWrittenGuardVerdicts, guards),
  "console: move under a guard": scripted({ nodes: 3, threshold: 2, ...guards }, async (world) => {
    await requireSuccess(world, () => generate(world, two, true));
    await world.tick(1000);
    await moveUnderGuard(world);
  }),
  "console: late approval of a guard": withKey(two, lateApproval, guards),
  "console: rejected move": scripted({ nodes: 3, threshold: 2, ...guards }, async (world) => {
    await requireSuccess(world, () => generate(world, two, true));
    await world.tick(1000);
    await rejectedMove(world);
  }),
  "console: end of a proposal": withKey(three, endOfProposal, { hostileNodes: 1 }),
};
