/** @module The current backup of each active key, and who may have a copy of it. Pure. */
import type { Cluster } from "../identity/cluster.js";
import { presentBackup } from "./backups.js";
import { dealingWith } from "./key-record.js";
import type { KeyTracker } from "./key-tracker.js";

export type KeyLog = Pick<KeyTracker, "table" | "times">;

/** Who may use a key. */
interface Grant {
  readonly token: string;
  readonly clients?: readonly string[] | undefined;
}

/** The newest backup of an active key. */
export interface CurrentBackup extends Grant {
  readonly keyId: string;
  readonly hash: string;
  /** The client that has written the file. */
  readonly client: string;
  /** The file existed at this time. */
  readonly sinceMs: number;
}

/** Unpacks only the records of keys whose last backup belongs to a dealing that was not activated. */
export function listCurrentBackups({ table, times }: KeyLog): CurrentBackup[] {
  return [...times.backups].flatMap(([keyId, last]): CurrentBackup | [] => {
    const key = table.get(keyId);
    if (key?.summary.state !== "active") return [];
    const { token, clients } = key.group.outline.proposal;
    const terms = { keyId, token, clients, sinceMs: Date.parse(last.activeAt ?? last.time) };
    if (last.activeAt !== undefined) return { ...terms, hash: last.hash, client: last.client };
    const { record } = key;
    const backup = presentBackup(record);
    if (backup === undefined) return [];
    const { client } = (dealingWith(record, backup.dealing) ?? record.dealing).proposal;
    return { ...terms, hash: backup.hash, client };
  });
}

/** A client keeps the backups of the keys with which it may sign. */
export function isKeptBy(cluster: Cluster, client: string, { token, clients }: Grant): boolean {
  return cluster.mayUse(client, token) && clients?.includes(client) !== false;
}
