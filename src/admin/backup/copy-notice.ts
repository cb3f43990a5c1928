/** @module Reminds the user of what a new key still lacks: shares on some nodes, or a second copy of its backup. */
import type { HsmClient, KeyInfo } from "../../client/index.js";
import { lackingText } from "../../client/keygen/result.js";
import { printMessage, printWarning } from "../../base/process/terminal.js";

export function warnOfLackingShares(key: KeyInfo): void {
  const text = lackingText(key);
  if (text !== undefined) printWarning(text);
}

/** A command that makes many backups prints the note once. */
const reminded = new WeakSet<object>();

export function noteUncopiedBackup(client: Pick<HsmClient, "backupKeepers">): void {
  if (client.backupKeepers.length === 0 || reminded.has(client)) return;
  reminded.add(client);
  printMessage(
    `note: leave this host and thsm-pkcs11d running until thsm status shows a copy of the backup on ${client.backupKeepers.join(", ")}`,
  );
}
