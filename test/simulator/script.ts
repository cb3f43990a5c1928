/** @module The steps and checks of directed runs, which `directed.ts` and `scenarios.ts` combine. */
import type { KeyRecord } from "../../src/keys/key-record.js";
import { holderNames } from "../../src/keys/dealing.js";
import { restartAccepting } from "./administrator.js";
import type { Store } from "./broker.js";
import { Dealer } from "./dealer.js";
import { nameOf } from "./ledger.js";
import type { Plan } from "./plan.js";
import type { Setup, World } from "./world.js";

/** A plan of one step. Its salt is fixed, so all runs of a script are alike until their faults. */
export function scripted(
  choices: Pick<Setup, "nodes" | "threshold"> & Partial<Setup>,
  script: (world: World) => Promise<void>,
): Plan {
  const setup = {
    hostileNodes: 0,
    isBobStolen: false,
    destroyDelaySeconds: 0,
    ...choices,
  };
  const run = (world: World): Promise<string> => script(world).then(() => "the script runs");
  return { setup, steps: [{ action: "script", run, salt: 1, hops: Infinity }] };
}

/** alice's view of the newest key. */
export function recordOf({ clients, keyIds }: World): KeyRecord | undefined {
  return clients.get("alice")?.keys.record(keyIds.at(-1) ?? "");
}

async function command(world: World, work: (dealer: Dealer) => Promise<void>): Promise<void> {
  const alice = world.clients.get("alice") ?? world.startClient("alice");
  world.command(alice, () => work(new Dealer(world, alice, world.keyIds.at(-1) ?? "")));
  await world.run();
}

export async function generate(
  world: World,
  parties: readonly string[],
  hasCustodians = false,
  isImported = false,
  absent: readonly string[] = [],
): Promise<void> {
  const { threshold } = world.setup;
  world.keyIds.push(world.entropy.bytes(16).toString("hex"));
  const traits = { isImported, isUndestroyable: false, hasCustodians, absent };
  await command(world, (dealer) => dealer.generate({ parties, threshold, ...traits }));
}

export async function refresh(world: World): Promise<void> {
  const record = recordOf(world);
  if (record === undefined) return;
  const { holders, threshold } = record.dealing;
  await command(world, (dealer) => dealer.refresh(record, holders.slice(0, threshold)));
}

/** By default, the administrators of all holders approve the request. */
export async function reshare(
  world: World,
  parties: readonly string[],
  approvers?: readonly string[],
  absent: readonly string[] = [],
): Promise<void> {
  const record = recordOf(world);
  if (record === undefined) return;
  const { dealing: base } = record;
  const move = {
    parties,
    threshold: base.threshold,
    base,
    lost: [],
    absent,
    approvers: approvers ?? holderNames(base),
  };
  await command(world, (dealer) => dealer.redeal(record, move));
}

/** Shows all members this history. Only administrators can make a node accept one that contradicts what it has read. */
export async function show(world: World, store: Store, isAccepted: boolean): Promise<void> {
  world.broker.intercept = undefined;
  world.broker.replace(store);
  world.broker.cut.clear();
  for (const node of world.nodes) {
    if (isAccepted) await restartAccepting(world, node);
    else world.startNode(node);
  }
  for (const name of world.clients.keys()) world.startClient(name);
  await world.run();
}

/** Requires that the operation ends in a joint dealing that all its receivers confirm. */
export async function requireSuccess(world: World, operation: () => Promise<void>): Promise<void> {
  const before = world.ledger.settled.length;
  await operation();
  if (world.ledger.settled.length === before)
    world.violate("recovery", "an operation fails without a fault");
}

/** Requires that the dealing which clients would use has a quorum of signers. */
export function requireSigning(world: World): void {
  const record = recordOf(world);
  if (record?.state !== "active" && world.ledger.keys.length === 0) return;
  const signers = world.nodes.filter((node) =>
    node.signsWith(record?.dealing.hash ?? "", "active"),
  );
  if (signers.length < world.setup.threshold)
    world.violate("recovery", `only ${signers.length} nodes sign`);
}

/** Requires that no file has a share, except of the dealings that sign, and of those in `allowed`. */
export function requireNoStrayShare(world: World, allowed: readonly string[]): void {
  for (const { name, disk } of world.nodes) {
    for (const dealing of world.ledger.sharesOn(disk, "any")) {
      const record = world.clients.get("alice")?.keys.record(dealing.body.key);
      const signs = record?.state === "active" && record.dealing.hash === dealing.hash;
      if (!signs && !allowed.includes(dealing.hash)) {
        world.violate("recovery", `${name} keeps a stray share of ${nameOf(dealing)}`);
      }
    }
  }
}

/** A script that starts with a 2-of-n key on these of three nodes. */
export function withKey(
  holders: readonly string[],
  script: (world: World) => Promise<void>,
  setup: Partial<Setup> = {},
): Plan {
  return scripted({ nodes: 3, threshold: 2, ...setup }, async (world) => {
    await requireSuccess(world, () => generate(world, holders));
    await world.tick(1000);
    await script(world);
  });
}

/** A scenario whose fault no longer happens would pass without showing anything. */
export function requirePremise(holds: boolean, what: string): void {
  if (!holds) throw new Error(`the scenario needs an update: it assumes that ${what}`);
}
