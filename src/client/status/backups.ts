/** @module What `thsm status` says of custodians: who can open which keys, and what is coming out of a backup just now. */
import { custodianText } from "../../identity/custodian.js";
import { presentBackup } from "../../keys/backups.js";
import type { KeyRecord } from "../../keys/key-life.js";
import { isExpired } from "../../keys/redeal-life.js";

/** People who can open keys together, without the nodes. */
export interface KeyGuard {
  readonly opening: number;
  /** Names with the beginnings of their fingerprints: a custodian's next key is another one. */
  readonly custodians: readonly string[];
  /** Labels of the active keys. */
  readonly keys: readonly string[];
}

export interface KeyCustody {
  readonly guards: readonly KeyGuard[];
  /** What somebody should know of. */
  readonly warnings: readonly string[];
  /** Labels of active keys without a backup, where others have one. */
  readonly without: readonly string[];
}

export function custodyOf(records: Iterable<KeyRecord>, now: number): KeyCustody {
  const guards = new Map<string, KeyGuard>();
  const warnings: string[] = [];
  const without: string[] = [];
  for (const record of records) {
    const { state, label, keyId, redeals } = record;
    if (state !== "active") continue;
    const backup = presentBackup(record);
    if (backup === undefined) {
      if (record.owner === undefined) without.push(label);
    } else {
      const { opening, custodians } = backup;
      const name = JSON.stringify([opening, custodians.map(({ key }) => key)]);
      const keys = [...(guards.get(name)?.keys ?? []), label];
      guards.set(name, { opening, custodians: custodians.map(custodianText), keys });
    }
    for (const redeal of redeals) {
      const { backup: source, wish, end, vouched } = redeal;
      if (source === undefined || end !== undefined || isExpired(redeal, now)) continue;
      warnings.push(
        `client ${wish.client} is restoring key ${label} (${keyId.slice(0, 8)}) from a backup to ${wish.parties.join(", ")}: ` +
          `${vouched.size} of ${source.opening} custodians have approved; the stated reason is: ${wish.reason}`,
      );
    }
  }
  return { guards: [...guards.values()], warnings, without: guards.size === 0 ? [] : without };
}
