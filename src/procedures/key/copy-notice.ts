/** @module Reminds the user that a new backup is still on this host only. */
import type { HsmClient } from "../../client/index.js";
import { printMessage } from "../../process/terminal.js";

/** A command that makes many backups prints the note once. */
const reminded = new WeakSet<object>();

export function noteUncopiedBackup(client: Pick<HsmClient, "backupKeepers">): void {
  if (client.backupKeepers.length === 0 || reminded.has(client)) return;
  reminded.add(client);
  printMessage(
    `note: leave this host and thsm-pkcs11d running until thsm status shows a copy of the backup on ${client.backupKeepers.join(", ")}`,
  );
}
