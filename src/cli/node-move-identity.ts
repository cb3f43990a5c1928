/** @module `thsm node move-identity`. */
import type { Command } from "commander";
import { HsmError } from "../errors.js";
import { NodeSealer } from "../procedures/seal/node-sealer.js";
import { print, type GlobalOptions } from "./context.js";
import { exitCodes } from "./exit-codes.js";
import { defaultNodeConfig } from "./node-prompts.js";

export function addMoveIdentityCommand(node: Command, program: Command): void {
  node
    .command("move-identity")
    .description("on an older node: move its private keys out of its configuration directory")
    .addHelpText(
      "after",
      `
Run this as root on one node at a time. --config defaults to
${defaultNodeConfig}. The command stops the node, encrypts its identity key
like a share, moves its login and its TLS key to its data directory, and starts
it again. Without systemd, stop the node yourself. If the command is
interrupted, repeat it.

Earlier copies of the node's configuration directory stay valid until you
replace the node. See docs/install/upgrade.md.

Example:
  thsm node move-identity

${exitCodes}`,
    )
    .action(async () => {
      const options = program.opts<GlobalOptions>();
      const sealer = await NodeSealer.open(options.config ?? defaultNodeConfig);
      try {
        await sealer.unlock();
        const runs = await sealer.moveIdentity();
        const done = `the private keys of node ${sealer.node} are in its data directory`;
        if (runs === false) {
          const text = `${done}, but it does not start: see journalctl -u ${sealer.unit?.name}`;
          throw new HsmError("ERR_INVALID_CONFIG", text);
        }
        const lines = [
          done,
          runs
            ? "Wait until thsm status shows the node, before you continue with the next."
            : "Start the node.",
          "Earlier copies of its configuration directory stay valid until you replace the node. Check backups and the history of etckeeper.",
        ];
        print(options, { node: sealer.node, isStarted: runs === true }, lines.join("\n"));
      } finally {
        sealer.erase();
      }
    });
}
