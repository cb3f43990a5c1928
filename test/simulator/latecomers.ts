/**
 * @module A node that has missed a generation gets its share without approvals. The attacker has a client, NATS and copies
 * of all identity keys. It may take that one share, and no other.
 */
import { custodianSetFields } from "../../src/keys/backups.js";
import { holderNames, neverHolders } from "../../src/keys/dealing.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { latecomerOf } from "../../src/keys/replacement.js";
import { createRecipientKey } from "../../src/streams/wire/sealing.js";
import { pickClient, pickKey, type Actions } from "./action.js";
import { approveRoster } from "./administrator.js";
import { accomplices, asClient, asNode, attackerKey, proofOf, wishFor } from "./attacker.js";
import { copyOf } from "./broker.js";
import { Dealer, type NewKey } from "./dealer.js";
import { testSignature } from "./events.js";
import { approvers, Ceremonies } from "./guard-actions.js";
import { JointAttempt } from "./joint-attempt.js";
import { bodyOf, entryOf } from "./members.js";
import { wait } from "./operations.js";
import type { Plan } from "./plan.js";
import { propose as proposeRoster, seconds } from "./roster-actions.js";
import {
  recordOf,
  requireNoStrayShare,
  requirePremise,
  requireSigning,
  reshare,
  scripted,
  show,
} from "./script.js";
import type { World } from "./world.js";

const plainKey = { isImported: false, isUndestroyable: false, hasCustodians: false };

export const latecomerActions: Actions = {
  "miss a generation": {
    weight: 0,
    run(world, dice) {
      const client = pickClient(world, dice);
      if (client === undefined) return undefined;
      const [{ nodes: parties }, { threshold }] = [world.rosters.of(), world.setup];
      // The honest holders must be a quorum.
      const spare = [...world.serving(world.honest).slice(threshold), ...world.hostile];
      const absent = dice.some(spare, dice.pick([1, 1, 2])).map(({ name }) => name);
      const key = dice.bytes(16).toString("hex");
      world.keyIds.push(key);
      const wanted = {
        ...plainKey,
        parties,
        threshold,
        absent,
        isLocked: world.guards !== undefined && dice.oneIn(4),
      };
      world.command(client, () => new Dealer(world, client, key).generate(wanted));
      return `${client.name} generates key ${key.slice(0, 4)} without [${absent.join()}]`;
    },
  },
  // It also asks where a daemon would not, because only the nodes' refusal protects a key.
  "serve a latecomer": {
    weight: 0,
    run(world, dice) {
      const client = pickClient(world, dice);
      const record = client?.keys.record(world.keyIds.at(-1) ?? "");
      if (client === undefined || record?.state !== "active") return undefined;
      const { dealing: base, keyId } = record;
      const { parties, threshold } = base;
      const move = {
        parties,
        threshold,
        base,
        lost: [],
        absent: neverHolders(base),
        approvers: [],
      };
      world.command(client, async () => {
        await new Dealer(world, client, keyId).redeal(record, move);
        world.reach("latecomer served");
      });
      return `${client.name} reshares key ${keyId.slice(0, 4)} to [${move.absent.join()}] without approvals`;
    },
  },
  "claim a share": {
    weight: 0,
    async run(world, dice) {
      const { record, name } = pickKey(world, dice, "active") ?? {};
      if (record === undefined || !world.setup.isBobStolen) return undefined;
      const { dealing } = record;
      const absent = [...neverHolders(dealing), ...dice.some(holderNames(dealing), 1)];
      const terms = dice.pick<object>([
        { absent },
        { threshold: dealing.parties.length },
        { clients: ["bob"] },
        custodianSetFields(accomplices),
      ]);
      await propose(world, record, terms);
      return `the attacker as bob reshares ${name} with other ${Object.keys(terms).join()}`;
    },
  },
};

/** Requests a resharing as bob, forges all approvals, and starts an attempt. */
async function propose(
  world: World,
  { keyId: key, dealing }: KeyRecord,
  terms: { readonly absent?: readonly string[] },
): Promise<JointAttempt | undefined> {
  const { hash: proposal, parties, holders, threshold } = dealing;
  const publish = (fields: object): string => asClient(world, "bob", key, fields);
  const redeal = publish({
    ...wishFor(world, world.entropy, proposal, dealing),
    type: "reshare-proposed",
    sealingKey: undefined,
    ...terms,
  });
  for (const node of holderNames(dealing)) {
    world.ledger.of(node).forgedApprovals.add(redeal);
    asNode(world, node, key, { type: "redeal-approved", proposal: redeal });
  }
  await seconds(world, 2);
  const [reader] = world.clients.values();
  if (reader === undefined) return undefined;
  const attempt = new JointAttempt(reader, key, publish);
  const dealers = holders.filter((party) => terms.absent?.includes(parties[party - 1]!) !== true);
  await attempt.propose({ proposal, redeal, dealers: dealers.slice(0, threshold) });
  return attempt;
}

/**
 * The attacker cuts these nodes off, and asks for their shares. Of those in `allowed`, it may get them, and then finishes the
 * move in their names. The invariants report every other sub-share.
 */
async function impersonate(
  world: World,
  absent: readonly string[],
  allowed: readonly string[] = [],
): Promise<void> {
  const record = recordOf(world)!;
  const { keyId: key, dealing } = record;
  const { publicKey } = await createRecipientKey();
  for (const node of absent) world.node(node).stop();
  world.eavesdropper = ({ type }, proposal) => {
    if (type !== "joint-proposed") return;
    world.eavesdropper = undefined;
    for (const node of absent) {
      const sealingKey = allowed.includes(node) ? publicKey : attackerKey(world, world.entropy);
      const ready = { type: "joint-ready", proposal, sealingKey, subsetKeys: [] };
      world.broker.send(() => asNode(world, node, key, ready));
    }
  };
  const attempt = (await propose(world, record, { absent }))!;
  world.command(world.clients.get("alice")!, async () => {
    const proposal = await attempt.record();
    const say = (node: string, fields: object): void =>
      asNode(world, node, key, { proposal, party: dealing.parties.indexOf(node) + 1, ...fields });
    for (const node of absent) {
      // In this dealing, the node counts as compromised, so no invariant waits for its own events.
      const [next, facts] = [world.ledger.dealings.get(proposal)!, world.ledger.of(node)];
      world.ledger.steal(next, node);
      for (const steps of [facts.accepted, facts.confirmed, facts.proved]) steps.add(next);
      say(node, { type: "joint-accepted" });
    }
    await attempt.awaitAcceptance();
    asClient(world, "bob", key, { type: "joint-activated", proposal, ...testSignature });
    for (const node of absent)
      say(node, { type: "joint-confirmed", proof: proofOf(world, node, proposal) });
    world.reach("latecomer impersonated");
  });
  await seconds(world, 4);
}

/** Generates a 3-of-5 key. The nodes in `down` are stopped meanwhile. */
async function generateWithout(
  world: World,
  down: readonly string[],
  traits: Partial<NewKey>,
): Promise<void> {
  const alice = world.clients.get("alice") ?? world.startClient("alice");
  const key = world.entropy.bytes(16).toString("hex");
  world.keyIds.push(key);
  for (const node of down) world.node(node).stop();
  const sharing = { parties: world.nodeNames, threshold: 3, absent: down, missing: down };
  const wanted = { ...plainKey, ...sharing, ...traits };
  world.command(alice, () => new Dealer(world, alice, key).generate(wanted));
  await seconds(world, 4);
  for (const node of down) world.startNode(world.node(node));
  await seconds(world, 1);
  requirePremise(recordOf(world)?.state === "active", "the key is generated");
}

const setup = {
  nodes: 5,
  threshold: 3,
  isBobStolen: true,
  areIdentitiesCopied: true,
};

function afterGeneration(
  down: readonly string[],
  traits: Partial<NewKey>,
  script: (world: World) => Promise<void>,
): Plan {
  return scripted({ ...setup, hasGuards: traits.isLocked !== undefined }, async (world) => {
    await generateWithout(world, down, traits);
    await script(world);
  });
}

async function serve(world: World): Promise<void> {
  await reshare(world, world.nodeNames, [], neverHolders(recordOf(world)!.dealing));
  await seconds(world, 4);
}

async function requireServed(world: World): Promise<void> {
  requirePremise(neverHolders(recordOf(world)!.dealing).join() === "n5", "n5 has no share");
  await serve(world);
  if (!world.node("n5").signsWith(recordOf(world)!.dealing.hash, "active"))
    world.violate("recovery", "n5 has not got its share");
  requireSigning(world);
  requireNoStrayShare(world, []);
}

/** NATS shows a history in which n5 has never accepted its share, and the attacker asks for it. */
async function hideAcceptance(world: World): Promise<void> {
  requirePremise(neverHolders(recordOf(world)!.dealing).length === 0, "n5 has accepted");
  const store = { ...world.broker.main, messages: [] };
  for (const message of world.broker.main.messages) {
    const { type, node } = bodyOf(message);
    if (type !== "accepted" || node !== "n5") world.broker.append(store, message);
  }
  world.broker.withheld.set("n5", []);
  await show(world, store, true);
  await seconds(world, 2);
  requirePremise(
    neverHolders(recordOf(world)!.dealing).join() === "n5",
    "n5 seems to have missed it",
  );
  await impersonate(world, ["n5"]);
}

/** All administrators approve that n6 replaces this node. Returns the new list of nodes. */
async function replace(world: World, replaces: string): Promise<readonly string[]> {
  const { facts } = proposeRoster(world, {
    add: [{ role: "node", ...entryOf("n6") }],
    replaces,
    settings: { destroyDelayDays: 1, keys: {} },
  });
  await seconds(world, 1);
  for (const node of facts.before!.nodes) approveRoster(world, node, facts);
  await seconds(world, 3);
  requirePremise(world.rosters.of() === facts, "the nodes adopt the replacement");
  return facts.nodes;
}

async function requireMove(
  world: World,
  parties: readonly string[],
  approving: readonly string[] = [],
): Promise<void> {
  const absent = neverHolders(recordOf(world)!.dealing).filter((one) => parties.includes(one));
  await reshare(world, parties, approving, absent);
  await seconds(world, 4);
  const { hash } = recordOf(world)!.dealing;
  if (!parties.every((node) => world.node(node).signsWith(hash, "active")))
    world.violate("recovery", `the key does not move to [${parties.join()}]`);
  requireNoStrayShare(world, []);
}

/** The latecomer and the successor would be two new holders, so only the administrators can move the key. */
async function replaceHolder(world: World): Promise<void> {
  const [before, parties] = [recordOf(world)!.dealing, await replace(world, "n1")];
  for (const nodes of [before.parties, parties]) {
    await reshare(world, nodes, [], ["n5"]);
    await wait(world, 2);
    if (recordOf(world)!.dealing.hash !== before.hash)
      world.violate("secrecy", `the key moves to [${nodes.join()}] without approvals`);
  }
  await requireMove(world, parties, holderNames(before));
}

/** n1 and n5 never see the guard. NATS then shows their history to all, and the attacker asks for the share of n5. */
async function hideGuard(world: World): Promise<void> {
  const { broker, guards } = world;
  const { keyId, dealing } = recordOf(world)!;
  const hidden = copyOf(broker.main);
  for (const node of ["n1", "n5"]) broker.forks.set(node, hidden);
  const key = new Ceremonies(world, world.clients.get("alice")!, recordOf(world)!);
  await key.submit(key.guard(approvers), world.nodeNames);
  await seconds(world, 2);
  const guarded = world.nodes.filter((node) => guards!.storedOn(node, keyId) !== undefined);
  requirePremise(guarded.map(({ name }) => name).join() === "n2,n3,n4", "three nodes store it");
  await show(world, hidden, true);
  await seconds(world, 2);
  requirePremise(latecomerOf(world.cluster, recordOf(world)!) === "n5", "the key seems unguarded");
  await impersonate(world, ["n5"], ["n5"]);
  const dealers = [...world.ledger.events.values()].flatMap(({ type, node, proposal }) =>
    type === "joint-dealt" && world.ledger.events.get(proposal)?.redeal !== undefined ? node! : [],
  );
  if (dealers.some((node) => node !== "n1") || recordOf(world)!.dealing.hash !== dealing.hash)
    world.violate("guard", `[${dealers.join()}] serve a latecomer of a guarded key`);
}

/** An imported key has a dealer. */
const dealt = { isImported: true };

export const latecomerScenarios: Readonly<Record<string, Plan>> = {
  "latecomer: a joint generation": afterGeneration(["n5"], {}, requireServed),
  "latecomer: a dealer's key, after a restart": afterGeneration(["n5"], dealt, async (world) => {
    for (const node of world.nodes) world.startNode(node);
    await seconds(world, 1);
    await requireServed(world);
  }),
  "latecomer: two nodes": afterGeneration(["n4", "n5"], {}, async (world) => {
    await impersonate(world, ["n4", "n5"]);
  }),
  "latecomer: a locked key": afterGeneration(["n5"], { isLocked: true }, (world) =>
    impersonate(world, ["n5"]),
  ),
  "latecomer: a hidden guard": afterGeneration(["n5"], { isLocked: false }, hideGuard),
  "latecomer: a holder is replaced first": afterGeneration(["n5"], {}, replaceHolder),
  "latecomer: a holder is replaced later": afterGeneration(["n5"], {}, async (world) => {
    await requireServed(world);
    await requireMove(world, await replace(world, "n1"));
  }),
  "latecomer: it is replaced itself": afterGeneration(["n5"], {}, async (world) => {
    await requireMove(world, await replace(world, "n5"));
  }),
  "latecomer: an impostor gets one share, and no second": afterGeneration(
    ["n5"],
    {},
    async (world) => {
      await impersonate(world, ["n4", "n5"], ["n5"]);
      world.startNode(world.node("n4"));
      await impersonate(world, ["n5"], ["n5"]);
      requirePremise(recordOf(world)!.dealing.epoch > 0, "the impostor completes the move");
      await impersonate(world, ["n4", "n5"], ["n5"]);
      requireSigning(world);
    },
  ),
  // The activation does not list n5, as if the dealer had signed it again.
  "latecomer: a hidden acceptance": afterGeneration(
    [],
    { ...dealt, missing: ["n5"] },
    hideAcceptance,
  ),
  "latecomer: a hidden late acceptance": scripted(setup, async (world) => {
    let release: (() => void) | undefined;
    world.broker.intercept = (payload, pass) => {
      const { type, node } = bodyOf({ payload });
      if (type === "accepted" && node === "n5") release = pass;
      return release === pass;
    };
    await generateWithout(world, [], { ...dealt, missing: ["n5"] });
    requirePremise(neverHolders(recordOf(world)!.dealing).join() === "n5", "n5 is late");
    release!();
    await seconds(world, 2);
    await hideAcceptance(world);
  }),
  "latecomer: a hidden move": afterGeneration(["n5"], {}, async (world) => {
    const before = copyOf(world.broker.main);
    // Without this confirmation, the first shares stay.
    world.broker.intercept = (payload) => {
      const { type, node } = bodyOf({ payload });
      return type === "joint-confirmed" && node === "n5";
    };
    await serve(world);
    requirePremise(recordOf(world)!.dealing.epoch > 0, "n5 has got its share");
    await show(world, before, true);
    await seconds(world, 2);
    await impersonate(world, ["n5"]);
  }),
};
