/** @module `thsm node erase` and `thsm node keep`: a node's administrator ends or cancels a deletion delay, without NATS. */
import type { Command } from "commander";
import { HsmError } from "../errors.js";
import { prompted, printMessage } from "../process/terminal.js";
import { listShares, orderErasure } from "../procedures/console/erasures.js";
import { exitCodes } from "./exit-codes.js";
import { onConsole } from "./node-prompts.js";

export function addErasureCommands(node: Command, program: Command): void {
  const run = async (action: "erase" | "keep", key?: string, yes = false): Promise<void> => {
    if (yes && key === undefined) {
      const text = "--yes needs a key id, so nothing was erased. To list the ids, omit --yes";
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    await onConsole(program, async (site) => {
      if (key === undefined) return await listShares(site);
      const { screen, submit } = await orderErasure(site, key, action, yes);
      if (action === "erase" && !yes) await confirm(screen);
      return await submit();
    });
  };
  node
    .command("erase")
    .description("on a node: list the unused shares, or erase those of a key immediately")
    .argument("[key]", "the key's full id; omit it to list the unused shares")
    .option("--yes", "do not ask for confirmation")
    .addHelpText(
      "after",
      `
Run this as root on the node's own machine.
A node keeps the shares of a destroyed key for its destroyDelayDays.
In two cases, the share stays until you erase it: the key is undestroyable, or
THSM_KEY does not explain why the share is unused.
A node also keeps a share whose successor has no proofs, and lists it with
DO NOT ERASE. The key may depend on that share. Unless the key was destroyed,
the command erases it only without --yes, and only if the key has no other
unused share.

Warning: an erasure cannot be undone.

${example("erase KEYID")}

${exitCodes}`,
    )
    .action((key: string | undefined, { yes }: { yes?: boolean }) => run("erase", key, yes));
  node
    .command("keep")
    .description("on a node: cancel the pending erasure of a key's shares")
    .argument("[key]", "the key's full id; omit it to list the unused shares")
    .addHelpText(
      "after",
      `
Run this on the node's own machine if 'thsm key keep' cannot reach the node, or
if a key was destroyed or restored without your consent. Afterwards, no
destruction or restore erases this node's share of the key; only
'thsm node erase' does. To let a destroyed key sign again, run 'thsm key keep'
on a client.

${example("keep KEYID")}

${exitCodes}`,
    )
    .action((key: string | undefined) => run("keep", key));
}

function example(command: string): string {
  return `Example:\n  thsm node ${command}`;
}

/** @throws HsmError `ERR_ABORTED`, `ERR_INVALID_ARGUMENT` */
async function confirm(screen: string): Promise<void> {
  printMessage(screen);
  if (!process.stdin.isTTY) {
    throw new HsmError("ERR_INVALID_ARGUMENT", "nothing was erased: confirm with --yes");
  }
  const answer = await prompted('Erase these shares permanently? Type "yes": ');
  if (answer.trim() !== "yes") throw new HsmError("ERR_ABORTED", "nothing was erased");
}
