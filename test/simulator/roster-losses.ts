/**
 * @module Runs in which a key loses shares. Even seeds have a key that all its nodes must sign with, and that a majority
 * determines, as with ECDSA: its survivors reshare it. Odd seeds repair the share of a node that stays.
 */
import { holderNames } from "../../src/keys/dealing.js";
import { redealsOf, type KeyRecord } from "../../src/keys/key-record.js";
import { successionOf } from "../../src/keys/replacement.js";
import { addScheme, schemeOf } from "../../src/scheme/schemes.js";
import { custodianSetFields } from "../../src/keys/backups.js";
import { addJointScheme, jointSchemeOf } from "../../src/scheme/party-schemes.js";
import { pickKey, type Action } from "./action.js";
import { approve, approveRoster } from "./administrator.js";
import { accomplices, asClient, wishFor } from "./attacker.js";
import type { SimulatedClient } from "./client.js";
import { Dice } from "./dice.js";
import { blankProposal, testSignature } from "./events.js";
import { brokerFaults, machineFaults } from "./faults.js";
import { JointAttempt, type AttemptTerms, type Publish } from "./joint-attempt.js";
import type { Plan, Step } from "./plan.js";
import { seconds } from "./roster-actions.js";
import { halfScheme } from "./roster-ledger.js";
import { schemeName } from "./scheme.js";
import { dealLifetimeMs } from "./surroundings.js";
import type { World } from "./world.js";

const half = { ...schemeName, scheme: halfScheme };
addScheme({ ...schemeOf(schemeName)!, ...half, maxStolen: (threshold) => (threshold - 1) / 2 });
addJointScheme(half, jointSchemeOf(schemeName)!);

export function lossPlanOf(seed: number): Plan {
  const dice = new Dice(seed);
  const [nodes, threshold] = dice.oneIn(3) ? [5, 3] : [3, 2];
  const setup = { nodes, threshold, hostileNodes: 0, isBobStolen: true, destroyDelaySeconds: 0 };
  const faults = Object.keys({ ...machineFaults, ...brokerFaults });
  const replacement = ["replace a node", overreach, survive];
  const story =
    seed % 2 === 0
      ? [overreach, ...replacement, ...(dice.oneIn(2) ? replacement : []), "repair", survive]
      : [loseShare, repairShare, "replace a node", overreach, "repair", repairShare];
  const stepOf = (action: string | Action["run"], hops: number): Step => ({
    ...(typeof action === "string" ? { action } : { action: action.name, run: action }),
    salt: dice.below(2 ** 32),
    hops,
  });
  const steps = story
    .flatMap((action) => (dice.oneIn(4) ? [dice.pick([...faults, "refresh"])!, action] : [action]))
    .map((action) => stepOf(action, dice.oneIn(4) ? dice.below(12) : Infinity));
  const first = stepOf(seed % 2 === 0 ? generateForAll : "generate", Infinity);
  return { setup, steps: [first, ...steps] };
}

function generateForAll(world: World, dice: Dice): string {
  const [client, key, parties] = [
    world.clients.get("alice")!,
    dice.bytes(16).toString("hex"),
    world.nodeNames.slice(0, dice.pick([3, 5])),
  ];
  const say: Publish = (fields) => client.say(key, fields);
  world.keyIds.push(key);
  world.command(client, async () => {
    const proposal = await say({
      ...blankProposal({ parties, threshold: parties.length }),
      ...half,
    });
    const dealers = parties.map((_, index) => index + 1);
    const dealing = await deal(client, key, say, { proposal, dealers });
    await client.until(
      key,
      AbortSignal.timeout(dealLifetimeMs),
      (one) => one.dealing.confirmed.size === parties.length,
    );
    world.ledger.generated(proposal, dealing, client.link.read, false);
  });
  return `alice generates a key that needs all of [${parties.join()}]`;
}

async function survive(world: World, dice: Dice): Promise<string | undefined> {
  const { client, record, name } = pickKey(world, dice, "active") ?? {};
  const parties = client && record && successionOf(client.bus.cluster, record)?.nodes;
  if (client === undefined || record === undefined || parties === undefined) return undefined;
  const lost = record.dealing.parties.filter((node) => !parties.includes(node));
  const survivors = holderNames(record.dealing).filter((node) => parties.includes(node));
  for (const node of lost) world.node(node).stop();
  for (const node of survivors) approveRoster(world, node, world.rosters.of(node));
  await seconds(world, 1);
  const say: Publish = (fields) => client.say(record.keyId, fields);
  const request = { ...requestFor(world, dice, record, parties), lost, survivors };
  world.command(client, async () => {
    await reshare(world, { client, record, say }, request, survivors, []);
    world.reach(`survivors reshared without ${lost.length}`);
  });
  return `[${lost.join()}] stop, and ${client.name} has [${survivors.join()}] reshare ${name}`;
}

/** The attacker asks for more than the rules allow. Careless administrators approve whatever their consoles show. */
async function overreach(world: World, dice: Dice): Promise<string | undefined> {
  const { client, record, name } = pickKey(world, dice, "active") ?? {};
  if (client === undefined || record === undefined) return undefined;
  const { dealing, keyId } = record;
  const moved = successionOf(client.bus.cluster, record)?.nodes ?? dealing.parties;
  const holders = holderNames(dealing).filter((node) => moved.includes(node));
  const fewer = dice.some(holders, holders.length - 1).toSorted();
  const leaving = (survivors: readonly string[], parties: readonly string[]): object => {
    const lost = dealing.parties.filter(
      (node) => !survivors.includes(node) && !parties.includes(node),
    );
    return { survivors, ...(lost.length > 0 && { lost }) };
  };
  const spare = world.rosters.of().nodes.filter((node) => !dealing.parties.includes(node));
  const [what, parties, dealers, more, approvers] = dice.pick([
    ["omits a holder", moved, fewer, leaving(fewer, moved), fewer],
    ["declares a holder lost", [...fewer, ...spare], fewer, leaving(fewer, []), fewer],
    [
      "lowers the threshold",
      moved,
      holders,
      { ...leaving(holders, moved), threshold: world.setup.threshold },
      holders,
    ],
    [
      "names custodians",
      moved,
      holders,
      { ...leaving(holders, moved), ...custodianSetFields(accomplices) },
      holders,
    ],
    [
      "repairs without approvals",
      moved,
      holders.slice(0, dealing.threshold),
      { absent: holders.slice(-1) },
      [],
    ],
  ] as const)!;
  if (dice.oneIn(2)) for (const node of holders) approveRoster(world, node, world.rosters.of(node));
  await seconds(world, 1);
  const say: Publish = (fields) => asClient(world, "bob", keyId, fields);
  const request = { ...requestFor(world, dice, record, parties), ...more };
  world.command(client, () => reshare(world, { client, record, say }, request, dealers, approvers));
  await seconds(world, 2);
  world.reach(`the attacker ${what}`);
  return `the attacker as bob reshares ${name} by [${dealers.join()}], and ${what}`;
}

function loseShare(world: World, dice: Dice): string | undefined {
  const { record, name } = pickKey(world, dice, "active") ?? {};
  const dealing = world.ledger.dealings.get(record?.dealing.hash ?? "");
  const node = dice.pick(world.honest)!;
  const holders = world.honest.filter(
    (one) => dealing && world.ledger.of(one.name).shares.has(dealing),
  );
  if (dealing === undefined || !holders.includes(node) || holders.length <= dealing.body.threshold)
    return undefined;
  const facts = world.ledger.of(node.name);
  node.stop();
  node.disk.flush();
  for (const one of facts.shares) facts.excused.add(one);
  facts.shares.clear();
  node.disk.restore(node.disk.durable().filter(([path]) => !path.endsWith(".share")));
  world.startNode(node);
  return `${node.name} loses its share of ${name}`;
}

function repairShare(world: World, dice: Dice): string | undefined {
  const { client, record, name } = pickKey(world, dice, "active") ?? {};
  const dealing = world.ledger.dealings.get(record?.dealing.hash ?? "");
  if (client === undefined || record === undefined || dealing === undefined) return undefined;
  const { parties: before, threshold } = record.dealing;
  const parties = successionOf(client.bus.cluster, record)?.nodes ?? before;
  const intact = before.filter((node) => world.ledger.of(node).shares.has(dealing));
  const absent = before.filter((node) => !intact.includes(node) && parties.includes(node));
  if (absent.length === 0) return undefined;
  const dealers = dice.some(intact, threshold);
  const say: Publish = (fields) => client.say(record.keyId, fields);
  const request = { ...requestFor(world, dice, record, parties), absent };
  world.command(client, async () => {
    await reshare(world, { client, record, say }, request, dealers, dealers);
    world.reach("share repaired");
  });
  return `${client.name} repairs ${name} on [${absent.join()}], approved by [${dealers.join()}]`;
}

function requestFor(
  world: World,
  dice: Dice,
  { dealing }: KeyRecord,
  parties: readonly string[],
): object {
  const request = wishFor(world, dice, dealing.hash, { parties, threshold: dealing.threshold });
  return { ...request, type: "reshare-proposed", sealingKey: undefined };
}

async function reshare(
  world: World,
  { client, record, say }: { client: SimulatedClient; record: KeyRecord; say: Publish },
  request: object,
  dealers: readonly string[],
  approvers: readonly string[],
): Promise<void> {
  const [{ keyId, dealing }, deadline] = [record, AbortSignal.timeout(dealLifetimeMs / 2)];
  const redeal = await say(request);
  const until = (step: "seen" | "approved", nodes: readonly string[]): Promise<unknown> =>
    client.until(keyId, deadline, (now) =>
      redealsOf(now).some(
        (one) => one.hash === redeal && nodes.every((node) => one[step].has(node)),
      ),
    );
  await until("seen", approvers);
  for (const node of approvers) approve(world, node, redeal);
  await until("approved", dealers);
  const parties = dealing.parties.flatMap((node, index) =>
    dealers.includes(node) ? index + 1 : [],
  );
  await deal(client, keyId, say, { proposal: dealing.hash, dealers: parties, redeal });
}

async function deal(
  client: SimulatedClient,
  key: string,
  say: Publish,
  terms: AttemptTerms,
): Promise<string> {
  const attempt = new JointAttempt(client, key, say);
  await attempt.propose(terms);
  const proposal = await attempt.record();
  await attempt.awaitAcceptance();
  await say({ type: "joint-activated", proposal, ...testSignature });
  return proposal;
}
