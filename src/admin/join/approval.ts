/** @module Stores a node administrator's approval of new custodians, whose code they have confirmed in `thsm join --settings`. */
import { join } from "node:path";
import { Mailbox } from "../../identity/approvals/mailbox.js";
import { normalizeFingerprint } from "../../identity/approvals.js";
import type { Roster } from "../../identity/roster.js";
import { codeOfHash } from "../../identity/roster-change.js";
import { printMessage } from "../../base/process/terminal.js";
import { inDataDirectory } from "../console/data-directory.js";
import type { Host } from "./host.js";

/** The node may be stopped. It judges the proposal and publishes the approval when it runs. */
export async function approveCustodians(
  { dir, name }: Host,
  { hash, version }: Roster,
): Promise<void> {
  await inDataDirectory(join(dir, "node.toml"), async (dataDir) => {
    const mailbox = new Mailbox(dataDir, "roster");
    await mailbox.requireListing();
    const code = normalizeFingerprint(codeOfHash(hash));
    await mailbox.submit({ action: "approve", covers: [hash], code });
  });
  printMessage(
    `node ${name} approves roster ${version}. The new custodians take effect once all nodes run and have approved`,
  );
}
