/**
 * @module How many faulty envelopes a backup tolerates. A node can encrypt junk in place of its share, and only a restore or
 * a rehearsal detects that.
 */
import type { HsmClient } from "../../client/index.js";
import { reasonOf } from "../../errors.js";
import { oneLine } from "../../util/one-line.js";

export interface BackupMargin {
  /** The number of envelopes beyond those that a restore needs. */
  readonly toleratedFaults: number;
  readonly warning?: string;
}

/** `compromises`: how many compromised nodes the key tolerated when it was backed up. */
export function backupMargin(label: string, envelopes: number, compromises: number): BackupMargin {
  const toleratedFaults = envelopes - (compromises + 1);
  if (toleratedFaults >= compromises) return { toleratedFaults };
  const warning = oneLine(
    `warning: key ${JSON.stringify(label)} tolerates ${compromises} compromised ${compromises === 1 ? "node" : "nodes"}, but its backup tolerates ${toleratedFaults}:` +
      ` a node can encrypt junk in place of its share. Back the key up on ${2 * compromises + 1} running nodes with thsm key redeal --nodes --custodians,` +
      " or test this file with thsm key restore --rehearse, which reveals the key to its machine. Until then, keep any earlier backup",
  );
  return { toleratedFaults, warning };
}

/** For keys that have just been backed up. Never fails, because the caller's work is already done. */
export async function newBackupWarnings(
  client: Pick<HsmClient, "tokens" | "keys" | "backups">,
  keyIds: readonly string[],
): Promise<string[]> {
  const ofToken = async (token: string): Promise<string[]> => {
    const [keys, backups] = await Promise.all([client.keys(token), client.backups(token)]);
    const current = backups.filter(({ state }) => state === "present");
    const [wanted, byKey] = [new Set(keyIds), new Map(current.map((one) => [one.keyId, one]))];
    return keys
      .filter(({ keyId }) => wanted.has(keyId))
      .flatMap(({ keyId, label, mayBeStolen }) => {
        const present = byKey.get(keyId);
        if (present?.envelopes === undefined) return [];
        return backupMargin(label, present.envelopes.length, mayBeStolen).warning ?? [];
      });
  };
  try {
    return (await Promise.all(client.tokens.map(ofToken))).flat();
  } catch (error) {
    const reason = oneLine(reasonOf(error));
    return [`warning: cannot check the new backup (${reason}): run thsm key backup verify`];
  }
}
