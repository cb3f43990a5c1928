/** @module What a node's administrator does on its console. The ledger learns of each action, because it authorises something. */
import { join } from "node:path";
import { ErasureConsole, type KeptShare } from "../../src/identity/erasure-console.js";
import { isMissing, writeSecretFile } from "../../src/identity/secret-file.js";
import { acceptHistory } from "../../src/node/history-guard.js";
import type { SimulatedNode } from "./node.js";
import type { World } from "./world.js";

/** `thsm node approve`, for exactly this request. */
export async function approve(world: World, name: string, wish: string): Promise<void> {
  world.ledger.of(name).approved.add(wish);
  const verdict = join(world.node(name).dataDir, "console", wish);
  await writeSecretFile(verdict, "approve\n").catch((error: unknown) => {
    // A power cut has removed the draft.
    if (!isMissing(error)) throw error;
  });
}

/** `thsm node erase` or `thsm node keep`. */
export async function order(
  world: World,
  node: SimulatedNode,
  action: "erase" | "keep",
  share: KeptShare,
): Promise<void> {
  await new ErasureConsole(node.dataDir).order(share.key, { action, shares: [share] });
  world.ledger.of(node.name).orders.set(share.key, { action, share });
}

/** `thsm-node --accept-history`. */
export async function restartAccepting(world: World, node: SimulatedNode): Promise<void> {
  node.stop();
  await acceptHistory(node.dataDir);
  node.disk.flush();
  world.ledger.of(node.name).known = undefined;
  node.start();
}
