/** @module A key from a dealer gets new shares without proofs. Its earlier shares stay until a joint dealing. */
import { Dealer } from "./dealer.js";
import { bodyOf } from "./members.js";
import { wait } from "./operations.js";
import type { Plan } from "./plan.js";
import {
  recordOf,
  refresh,
  requireNoStrayShare,
  requirePremise,
  requireSigning,
  requireSuccess,
  scripted,
  withKey,
} from "./script.js";
import type { World } from "./world.js";

const parties = ["n1", "n2", "n3"];

/** Without `approvers`, the custodians restore the key. The invariants judge each erasure. */
function provedLater(approvers?: readonly string[], isUndestroyable = false): Plan {
  return scripted({ nodes: 3, threshold: 2, destroyDelaySeconds: 30 }, async (world) => {
    const [alice, keyId] = [world.clients.get("alice")!, "a".repeat(32)];
    const key = { parties, threshold: 2, isImported: true, hasCustodians: true, isUndestroyable };
    world.keyIds.push(keyId);
    world.command(alice, () => new Dealer(world, alice, keyId).generate(key));
    await world.run();
    await world.tick(1000);
    const record = recordOf(world)!;
    const move = {
      parties,
      threshold: 2,
      base: record.dealing,
      lost: [],
      approvers,
      wantsDealer: true,
    };
    world.command(alice, () => new Dealer(world, alice, keyId).redeal(record, move));
    await world.run();
    requirePremise(recordOf(world)?.dealing.confirmed.size === 3, "all nodes confirm");
    await requireSuccess(world, () => refresh(world));
    await wait(world, 2);
    requireSigning(world);
    requireNoStrayShare(world, isUndestroyable ? [record.hash] : []);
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
  "proofs: a refresh after a redeal": provedLater(parties),
  "proofs: a refresh after a restore": provedLater(),
  "proofs: an undestroyable key is restored": provedLater(undefined, true),
  "proofs: a missing confirmation": withKey(parties, missingConfirmation),
  "proofs: many refreshes": withKey(["n1", "n2"], manyRefreshes),
};
