/** @module An operator follows docs/repair/recovery.md: `thsm cluster recover` with the nodes' key logs, then `--accept-history`. */
import { join } from "node:path";
import { HsmError } from "../../src/base/errors.js";
import { oneHistory } from "../../src/keys/histories.js";
import { planRecovery, type KeySource, type RecoveryPlan } from "../../src/keys/recovery.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { keyLogName, readKeyLog } from "../../src/streams/files/key-log.js";
import { restartAccepting } from "./administrator.js";
import { copyOf, type Store } from "./broker.js";
import type { Dice } from "./dice.js";
import type { SimulatedNode } from "./node.js";
import type { World } from "./world.js";

/** Returns false if the command refuses, and asks people which of the logs is true. All members run again either way. */
export async function recoverStore(
  world: World,
  falsify: (hostileLog: KeySource) => KeySource = (log) => forged(log, world.entropy),
): Promise<boolean> {
  const { broker, clock } = world;
  for (const node of world.nodes) node.stop();
  const honest = await Promise.all(world.honest.map((node) => logOf(world, node)));
  const hostile = (await Promise.all(world.hostile.map((node) => logOf(world, node)))).map(falsify);
  const empty: Store = { created: clock.time(), messages: [] };
  // The refusals advise moving the store aside, and leaving out false or outdated logs.
  const attempts: [KeySource[], Store][] = [
    [[...honest, ...hostile], copyOf(broker.main)],
    [[...honest, ...hostile], empty],
    [honest, empty],
  ];
  if (!world.ledger.haveDiverged) {
    const newestFirst = honest.toSorted(
      (one, other) => other.messages.length - one.messages.length,
    );
    attempts.push([newestFirst.slice(0, 1), empty]);
  }
  let isRecovered = false;
  for (const [sources, store] of attempts) {
    const plan = unlessRefused(world, sources, store);
    if (plan === undefined) continue;
    for (const message of plan.append) broker.append(store, message);
    broker.replace(store);
    isRecovered = true;
    break;
  }
  for (const node of world.nodes) {
    node.cluster = world.cluster;
    if (isRecovered) await restartAccepting(world, node);
    else node.start();
  }
  for (const name of world.clients.keys()) world.startClient(name);
  world.reach(isRecovered ? "store recovered" : "recovery refused");
  return isRecovered;
}

export async function logOf(world: World, { name, dataDir }: SimulatedNode): Promise<KeySource> {
  const messages: StoredMessage[] = [];
  for await (const message of readKeyLog(join(dataDir, keyLogName))) {
    if (message !== undefined) messages.push(message);
  }
  return { name, messages: oneHistory(world.cluster, messages) };
}

function forged({ name, messages }: KeySource, dice: Dice): KeySource {
  const versions = [
    messages.slice(0, dice.below(messages.length + 1)),
    messages.filter(() => !dice.oneIn(8)),
    dice.shuffled(messages),
  ];
  return { name, messages: dice.pick([messages, ...versions]) };
}

function unlessRefused(world: World, sources: KeySource[], store: Store): RecoveryPlan | undefined {
  try {
    return planRecovery(world.cluster, sources, store.messages);
  } catch (error) {
    if (!(error instanceof HsmError) || error.code !== "ERR_CONFLICT") throw error;
    world.trace?.(`    thsm cluster recover: ${error.message}`);
    return undefined;
  }
}
