/**
 * @module The fourth invariant, **recovery**. The faults end, and the hostile nodes no longer count. Then each key that
 * nobody has ended with authority signs again, at most after `thsm cluster recover`, `thsm key keep` and, if its newest
 * dealing has no quorum without the hostile nodes and the forged confirmations, `thsm key redeal --lost`.
 * The recovery may instead refuse and ask which history is true, but only if honest nodes have read different ones. Shares of dealings that
 * were never activated are gone, because each of them weakens a later refresh. If the history lacks such a dealing, the node
 * lists the share for its administrator instead.
 */
import type { KeyRecord } from "../../src/keys/key-record.js";
import { canRedealFromEarlier } from "../../src/keys/redeal.js";
import { guardInForce } from "../../src/keys/guard-record.js";
import { holderNames } from "../../src/keys/dealing.js";
import type { SimulatedClient } from "./client.js";
import { Dealer } from "./dealer.js";
import { repair } from "./faults.js";
import { nameOf, type Key } from "./ledger.js";
import { keep, wait } from "./operations.js";
import { recoverStore } from "./store-recovery.js";
import type { World } from "./world.js";
import { checkCompletion, checkRejections, redealGuarded } from "./exits.js";
import { Ceremonies, checkGuardRecovery } from "./guard-actions.js";

export async function checkRecovery(world: World): Promise<void> {
  const { broker, ledger, invariants } = world;
  for (const node of world.nodes) {
    node.trap = node.falsification = undefined;
    node.disk.disarm();
  }
  broker.beforeStoring = world.eavesdropper = undefined;
  world.haveFaultsEnded = true;
  repair(world, world.entropy);
  await world.run();
  // Two rosters take a change by hand, which is not simulated. The other invariants have held up to here.
  if (world.rosters.isForked) return;
  const isRecovered = !broker.hasLostEvents || (await recoverStore(world));
  if (!isRecovered && !ledger.haveDiverged) {
    world.violate(
      "recovery",
      "thsm cluster recover refuses, although the honest nodes have read one history",
    );
  }
  const client = await completeChange(world);
  // Open dealings expire, and whatever was let go is destroyed.
  await wait(world, 2);
  const hasDelays = world.honest.some(({ kept }) => kept.some((one) => "secondsLeft" in one));
  if (hasDelays && (broker.hasLostEvents || world.entropy.oneIn(2))) await wait(world, 2);
  if (isRecovered) world.rosters.checkAgreement();
  checkLeftovers(world);
  invariants.checkStatus();
  for (const key of ledger.keys) {
    if (!invariants.isProtected(key) || key.isEnding || !isRecovered) continue;
    await checkSigning(world, client, key);
  }
}

/** Restarts the nodes, and lets them finish a change of the roster. Returns a client of the token. */
async function completeChange(world: World): Promise<SimulatedClient> {
  for (const node of world.nodes) world.startNode(node);
  await world.run();
  // The nodes publish the approvals and rosters that are still due.
  for (let second = 0; second < 6; second++) {
    await world.tick(1000);
    await world.run();
  }
  const [name = ""] = world.members;
  return world.clients.get(name) ?? world.startClient(name);
}

function checkLeftovers(world: World): void {
  for (const node of world.honest.filter(({ trustsHistory }) => trustsHistory)) {
    for (const dealing of world.ledger.sharesOn(node.disk, "any")) {
      // The file of a first dealing has no hash in its name.
      const name = dealing.base === undefined ? "" : dealing.hash;
      const isListed = node.kept.some(
        (one) => one.cause === "unrecorded" && one.key === dealing.body.key && one.dealing === name,
      );
      if (dealing.wasActivated || isListed) continue;
      const text = `${node.name} keeps a share of ${nameOf(dealing)}, which was never activated`;
      world.violate("recovery", text);
    }
  }
}

async function checkSigning(world: World, client: SimulatedClient, key: Key): Promise<void> {
  const recordOf = (): KeyRecord | undefined => client.keys.record(key.first.body.key);
  const before = recordOf();
  if (before?.state === "destroyed") {
    if (world.invariants.destructionsOf(key, client.link.read).length === 0) {
      world.violate("no loss", `${nameOf(key.first)} is destroyed without authority`);
    }
    keep(world, client, before);
    await world.run();
  }
  if (!(await replaceHostileHolders(world, client, recordOf()))) return;
  const record = recordOf();
  if (key.isEnding) return;
  const holders = record?.state === "active" ? holderNames(record.dealing) : [];
  const signers = world.honest.filter(
    (node) => holders.includes(node.name) && node.signsWith(record?.dealing.hash ?? "", "active"),
  );
  if (signers.length >= world.setup.threshold) {
    world.reach("signs after the faults");
    if (world.guards === undefined) return;
    world.protections.checkRecovered(client, record!);
    const ceremonies = new Ceremonies(world, client, record!);
    for (const check of [checkRejections, checkGuardRecovery, checkCompletion])
      if (world.violation === undefined) await check(ceremonies);
  } else {
    const state = `${record?.state ?? "unknown"} with ${signers.length} honest signers`;
    world.violate("recovery", `${nameOf(key.first)} is ${state} after the faults`);
  }
}

/**
 * docs/repair/recovery.md, "After a restore that nobody ordered". The command chooses the earlier dealing in the same way.
 * Returns false if the roster has retired too many of its holders, so that only a restore helps.
 */
async function replaceHostileHolders(
  world: World,
  client: SimulatedClient,
  record: KeyRecord | undefined,
): Promise<boolean> {
  const hostile = world.hostile.map(({ name }) => name);
  const base = record?.others.findLast((one) => canRedealFromEarlier(record, one, hostile));
  if (record?.state !== "active" || base === undefined) return true;
  const parties = world.serving(world.honest).map(({ name }) => name);
  const lost = hostile.filter((node) =>
    [...base.parties, ...record.dealing.parties].includes(node),
  );
  if (guardInForce(record) !== undefined) {
    if (holderNames(base).filter((node) => parties.includes(node)).length < base.threshold)
      return false;
    for (const node of world.hostile) node.stop();
    await redealGuarded(new Ceremonies(world, client, record), parties, lost);
    for (const node of world.hostile) world.startNode(node);
    world.reach("guarded key moved back");
    return true;
  }
  const approvers = holderNames(base).filter((node) => !hostile.includes(node));
  const move = { parties, threshold: world.setup.threshold, base, lost, approvers };
  world.command(client, () => new Dealer(world, client, record.keyId).redeal(record, move));
  await world.run();
  world.reach("hostile holders replaced");
  return true;
}
