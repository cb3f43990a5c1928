/** @module `thsm node move-identity`. */
import { NodeSealer } from "../admin/seal/node-sealer.js";
import { HsmError } from "../base/errors.js";
import { defaultNodeConfig } from "./node-prompts.js";
import { command, type Row } from "./row.js";
import { describeNextStep } from "./node-seal.js";

export const nodeMoveIdentity: Row = command({
  description: "on an older node: move its private keys out of its configuration directory",
  help: `
Run this as root on one node at a time. --config defaults to
${defaultNodeConfig}. The command stops the node, encrypts its identity key
like a share, moves its login and its TLS key to its data directory, and starts
it again. Without systemd, stop the node yourself. If the command is
interrupted, repeat it.

Earlier copies of the node's configuration directory stay valid until you
replace the node. See docs/install/upgrade.md.`,
  async run(_, { config = defaultNodeConfig }) {
    using sealer = await NodeSealer.open(config);
    await sealer.unlock();
    const runs = await sealer.moveIdentity();
    const done = `the private keys of node ${sealer.node} are in its data directory`;
    if (runs === false) {
      const text = `${done}, but it does not start: see journalctl -u ${sealer.unit?.name}`;
      throw new HsmError("ERR_INVALID_CONFIG", text);
    }
    const text = [
      done,
      describeNextStep(runs),
      "Earlier copies of its configuration directory stay valid until you replace the node. Check backups and the history of etckeeper.",
    ];
    return { value: { node: sealer.node, isStarted: runs === true }, text };
  },
});
