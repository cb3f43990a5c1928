/** @module Nodes erase a replaced share only after all new holders have proved theirs, and their receipts match their disks. */
import { receiptsOf } from "../../src/client/changes/receipts.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { shareMessage } from "../../src/streams/wire/share-message.js";
import { order } from "./administrator.js";
import { accomplices, asClient, asNode, proofOf, wishFor } from "./attacker.js";
import { insertBackup } from "./attacks.js";
import { copyOf } from "./broker.js";
import { Dealer } from "./dealer.js";
import { custodianApproval, nextProposal, testSignature } from "./events.js";
import { bodyOf, identityOf } from "./members.js";
import { wait } from "./operations.js";
import type { Plan } from "./plan.js";
import { dealNumbers, shareOf } from "./scheme.js";
import {
  generate,
  recordOf,
  refresh,
  requireNoStrayShare,
  requirePremise,
  requireSigning,
  requireSuccess,
  reshare,
  scripted,
  show,
  withKey,
} from "./script.js";
import type { World } from "./world.js";

const parties = ["n1", "n2", "n3"];

const threeNodes = { nodes: 3, threshold: 2, destroyDelaySeconds: 30 };
const keyId = "a".repeat(32);

async function importKey(world: World, name: string, isUndestroyable = false): Promise<KeyRecord> {
  const client = world.clients.get(name)!;
  const key = { parties, threshold: 2, isImported: true, hasCustodians: true, isUndestroyable };
  world.keyIds.push(keyId);
  world.command(client, () => new Dealer(world, client, keyId).generate(key));
  await world.run();
  await world.tick(1000);
  return recordOf(world)!;
}

/** Without `approvers`, the custodians restore the key. The invariants judge each erasure. */
function dealtAgain(approvers?: readonly string[], isUndestroyable = false): Plan {
  return scripted(threeNodes, async (world) => {
    const alice = world.clients.get("alice")!;
    const record = await importKey(world, "alice", isUndestroyable);
    const base = record.dealing;
    const move = { parties, threshold: 2, base, lost: [], approvers, wantsDealer: true };
    world.command(alice, () => new Dealer(world, alice, keyId).redeal(record, move));
    await world.run();
    requirePremise(recordOf(world)?.dealing.confirmed.size === 3, "all nodes confirm");
    await wait(world, 2);
    requireSigning(world);
    requireNoStrayShare(world, isUndestroyable ? [record.hash] : []);
  });
}

/** The attacker restores the key as 3 of 3. n1 and n2 get valid shares, and the hostile n3 confirms one that nobody knows. */
function forgedShares(hasLastProof: boolean): Plan {
  return scripted({ ...threeNodes, hostileNodes: 1, isBobStolen: true }, async (world) => {
    const record = await importKey(world, "bob");
    const [dice, sharing] = [world.entropy, { parties, threshold: 3 }];
    const restores = insertBackup(world, dice, record);
    await show(world, world.broker.main, true);
    world.node("n3").stop();
    const wish = { ...wishFor(world, dice, record.hash, sharing), type: "redeal-wished", restores };
    const redeal = asClient(world, "bob", keyId, wish);
    for (const one of accomplices.custodians)
      asClient(world, "bob", keyId, custodianApproval(redeal, one));
    const numbers = dealNumbers(record.proposal.public);
    world.ledger.forged.add(numbers);
    const own = { type: "redealt", redeal, epoch: 1, public: numbers };
    const proposal = asClient(world, "bob", keyId, { ...nextProposal(record, sharing), ...own });
    await world.run();
    for (const { node, party, sealingKey } of recordOf(world)!.others[0]!.ready.values()) {
      const to = { key: keyId, epoch: 1, client: "bob", node, party, proposal, sealingKey };
      const message = await shareMessage("dealt", identityOf("bob"), to, shareOf(numbers, party));
      world.node(node).take(world.broker.deal(message));
    }
    const report = (type: string, proof?: string): void =>
      asNode(world, "n3", keyId, { type, proposal, party: 3, proof });
    report("redealt-accepted");
    await world.run();
    asClient(world, "bob", keyId, { type: "redealt-activated", proposal, ...testSignature });
    if (hasLastProof) report("share-proved", proofOf(world, "n3", proposal));
    report("redealt-confirmed");
    await wait(world, 2);
    const { confirmed, proofs } = recordOf(world)!.dealing;
    requirePremise(confirmed.size === 3 && proofs.size >= 2, "n1 and n2 prove forged shares");
    world.reach("forged shares proved");
  });
}

/** The store loses a dealing that the nodes have accepted. The next one must not report success until those shares are erased. */
function lostDealing(usesDealers: boolean): Plan {
  const renew = (world: World): Promise<void> =>
    usesDealers ? reshare(world, parties) : refresh(world);
  return scripted({ nodes: 3, threshold: 2, usesDealers }, async (world) => {
    await generate(world, parties);
    await world.tick(1000);
    const before = copyOf(world.broker.main);
    world.broker.intercept = (payload) => {
      const { type } = bodyOf({ payload });
      if (["joint-activated", "redealt-activated"].includes(type))
        for (const one of world.nodes) one.stop();
      return false;
    };
    await renew(world);
    await show(world, before, true);
    await renew(world);
    await wait(world, 1);
    const pending = (): readonly string[] =>
      receiptsOf(world.clients.get("alice")!.keys.record(world.keyIds[0]!), []).pending;
    requirePremise(recordOf(world)?.dealing.epoch === 1, "the second dealing succeeds");
    if (pending().length < 3) world.violate("honest reports", "the lost dealing is not reported");
    for (const node of world.nodes) await order(world, node, "erase", node.kept[0]!);
    await wait(world, 1);
    requireNoStrayShare(world, []);
    if (pending().length > 0) world.violate("honest reports", "erased shares are still reported");
  });
}

/** A record forgets only erased dealings, so this needs proofs too. */
async function manyRefreshes(world: World): Promise<void> {
  for (let count = 0; count < 19; count++) await requireSuccess(world, () => refresh(world));
  const { dealing, others } = recordOf(world)!;
  if (others.length < dealing.refreshes) world.reach("dealings forgotten");
  requireNoStrayShare(world, []);
}

/** n3 stops before it reads the activation, so the other nodes must keep their earlier shares. */
async function missingConfirmation(world: World): Promise<void> {
  world.broker.intercept = (payload) => {
    if (bodyOf({ payload }).type === "joint-activated") world.node("n3").stop();
    return false;
  };
  await refresh(world);
  world.broker.intercept = undefined;
  await wait(world, 1);
  requirePremise(recordOf(world)?.dealing.confirmed.size === 2, "two nodes confirm");
}

export const proofScenarios: Readonly<Record<string, Plan>> = {
  "proofs: a redeal with a dealer": dealtAgain(parties),
  "proofs: a restore": dealtAgain(),
  "proofs: an undestroyable key is restored": dealtAgain(undefined, true),
  "proofs: k−1 forged shares, and no last proof": forgedShares(false),
  "proofs: k−1 forged shares, and a false last proof": forgedShares(true),
  "receipts: a lost joint refresh": lostDealing(false),
  "receipts: a lost redeal by a dealer": lostDealing(true),
  "proofs: a missing confirmation": withKey(parties, missingConfirmation),
  "proofs: many refreshes": withKey(["n1", "n2"], manyRefreshes),
};
