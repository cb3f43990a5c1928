/** @module `thsm node erase` and `thsm node keep`: a node's administrator ends or cancels a deletion delay, without NATS. */
import { HsmError } from "../base/errors.js";
import { printMessage } from "../base/process/terminal.js";
import { listShares, orderErasure } from "../admin/console/erasures.js";
import { onConsole } from "./node-prompts.js";
import { command, type Context, type Row } from "./row.js";
import { answersYes } from "./login.js";

export const nodeErase: Row = command({
  description: "on a node: list the unused shares, or erase those of a key immediately",
  args: { "[key]": "the key's full id; omit it to list the unused shares" },
  flags: { "--yes": "do not ask for confirmation" },
  help: `
Run this as root on the node's own machine.
A node keeps the shares of a destroyed key for its destroyDelayDays.
In two cases, the share stays until you erase it: the key is undestroyable, or
THSM_KEY does not explain why the share is unused.
A node also keeps a share whose successor has no proofs, and lists it with
DO NOT ERASE. The key may depend on that share. Unless the key was destroyed,
the command erases it only without --yes, and only if the key has no other
unused share.

Warning: an erasure cannot be undone.`,
  run: ({ key, yes }, context) => order(context, "erase", key, yes),
});

export const nodeKeep: Row = command({
  description: "on a node: cancel the pending erasure of a key's shares",
  args: { "[key]": "the key's full id; omit it to list the unused shares" },
  help: `
Run this on the node's own machine if 'thsm key keep' cannot reach the node, or
if a key was destroyed or restored without your consent. Afterwards, no
destruction or restore erases this node's share of the key; only
'thsm node erase' does. To let a destroyed key sign again, run 'thsm key keep'
on a client.`,
  run: ({ key }, context) => order(context, "keep", key),
});

async function order(
  context: Context,
  action: "erase" | "keep",
  key?: string,
  yes = false,
): Promise<void> {
  if (yes && key === undefined) {
    const text = "--yes needs a key id, so nothing was erased. To list the ids, omit --yes";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  await onConsole(context, async (site) => {
    if (key === undefined) return await listShares(site);
    const { screen, submit } = await orderErasure(site, key, action, yes);
    if (action === "erase" && !yes) await confirm(screen);
    return await submit();
  });
}

/** @throws HsmError `ERR_ABORTED`, `ERR_INVALID_ARGUMENT` */
async function confirm(screen: string): Promise<void> {
  printMessage(screen);
  if (!process.stdin.isTTY) {
    throw new HsmError("ERR_INVALID_ARGUMENT", "nothing was erased: confirm with --yes");
  }
  if (!(await answersYes('Erase these shares permanently? Type "yes": ')))
    throw new HsmError("ERR_ABORTED", "nothing was erased");
}
