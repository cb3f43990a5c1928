/** @module What a node's administrator does on its console. The ledger learns of each action, because it authorises something. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Command } from "commander";
import { nodeGroup } from "../../src/cli/node.js";
import { register } from "../../src/cli/register.js";
import { describeError, HsmError } from "../../src/base/errors.js";
import { approvalFingerprint } from "../../src/identity/approvals.js";
import { isMissing } from "../../src/identity/secret-file.js";
import { acceptHistory } from "../../src/node/storage/history-check.js";
import type { KeptShare } from "../../src/identity/approvals/requests.js";
import { AdminConsole } from "../support/console.js";
import type { SimulatedNode } from "./node.js";
import type { World } from "./world.js";
import type { RosterFacts } from "./roster-ledger.js";
import type { Written } from "./guard-ledger.js";

/** Runs the real `thsm node approve`. The administrator types the fingerprint of exactly this request. */
export function approve(world: World, name: string, request: string): void {
  world.ledger.of(name).approved.add(request);
  runApprove(world.node(name), "redeal", approvalFingerprint([request])).catch((error: unknown) =>
    noteFailure(world, name, error),
  );
}

/** The administrator types the code of exactly this roster. */
export function approveRoster(world: World, name: string, { hash, approvers }: RosterFacts): void {
  approvers.add(name);
  runApprove(world.node(name), "roster", hash.slice(0, 40)).catch((error: unknown) =>
    noteFailure(world, name, error),
  );
}

/** The administrator types the id of exactly this guard. */
export function approveGuard(world: World, name: string, { id, administrators }: Written): void {
  administrators.add(name);
  runApprove(world.node(name), "guard", id).catch((error: unknown) =>
    noteFailure(world, name, error),
  );
}

export function rejectRoster(world: World, name: string, { hash, rejecters }: RosterFacts): void {
  rejecters.add(name);
  runConsole(world.node(name), ["reject", hash.slice(-16)]).catch((error: unknown) =>
    noteFailure(world, name, error),
  );
}

export function rejectGuard(world: World, name: string, { id, rejectedBy }: Written): void {
  rejectedBy.add(name);
  runConsole(world.node(name), ["reject", id]).catch((error: unknown) =>
    noteFailure(world, name, error),
  );
}

function noteFailure(world: World, name: string, error: unknown): void {
  world.trace?.(`    ${name}: thsm node approve: ${describeError(error)}`);
  // A power cut may remove the draft of the verdict.
  if (!(error instanceof HsmError || isMissing(error)))
    world.violate("defect", describeError(error));
}

function runApprove(node: SimulatedNode, kind: string, code: string): Promise<void> {
  return runConsole(node, [
    "approve",
    "--allow-dealer",
    "--kind",
    kind,
    "--code",
    code,
    "--confirm",
  ]);
}

async function runConsole({ dataDir }: SimulatedNode, command: readonly string[]): Promise<void> {
  const config = join(dataDir, "node.toml");
  await writeFile(config, `dataDir = "${dataDir}"\n`);
  const program = new Command().option("--config <file>").option("--quiet");
  register(program, "node", nodeGroup);
  const words = ["--quiet", "--config", config, "node", ...command];
  await program.parseAsync(words, { from: "user" });
  // A quiet command would print its result when this process fails.
  process.removeAllListeners("exit");
}

/** `thsm node erase` or `thsm node keep`. */
export async function order(
  world: World,
  node: SimulatedNode,
  action: "erase" | "keep",
  share: KeptShare,
): Promise<void> {
  await new AdminConsole(node.dataDir).order(share.key, { action, shares: [share] });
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
