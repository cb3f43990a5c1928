/** @module What `thsm status` reports on backups: the custodians of each key, and restores in progress. */
import type { Cluster } from "../../identity/cluster.js";
import { custodianText } from "../../identity/custodian.js";
import { isFinished, presentBackup } from "../../keys/backups.js";
import { jointsOf, redealsOf, type CustodianSet, type KeyRecord } from "../../keys/key-record.js";
import { isExpired } from "../../keys/redeal.js";
import { listText, keyText, titleOf, type NamedKey } from "../../util/key-groups.js";

/** A set of custodians, `opening` of whom can restore keys without the nodes. */
export interface KeyGuard {
  readonly opening: number;
  /** Their names with fingerprint prefixes, which distinguish a custodian's successive keys. */
  readonly custodians: readonly string[];
  /** Labels of the active keys. */
  readonly keys: readonly string[];
}

export interface KeyCustody {
  readonly guards: readonly KeyGuard[];
  readonly warnings: readonly string[];
  /** The labels or names of active keys without a backup. */
  readonly without: readonly string[];
}

/** `isMissing`: no machine has that key's present backup. */
export function custodyOf(
  records: Iterable<KeyRecord & Pick<NamedKey, "name">>,
  now: number,
  isMissing: (keyId: string) => boolean = () => false,
): KeyCustody {
  const guards = new Map<string, KeyGuard & { keys: string[] }>();
  const warnings: string[] = [];
  const without: string[] = [];
  for (const record of records) {
    const { state, label } = record;
    if (state !== "active") continue;
    const backup = presentBackup(record);
    if (backup === undefined && record.owner === undefined) without.push(titleOf(record) ?? label);
    const sets = [
      ...(backup === undefined || isMissing(record.keyId) ? [] : [backup]),
      ...unfinishedSets(record),
    ];
    for (const [name, { opening, custodians }] of new Map(sets.map((one) => [nameOf(one), one]))) {
      const keys = guards.get(name)?.keys ?? [];
      keys.push(label);
      guards.set(name, { opening, custodians: custodians.map(custodianText), keys });
    }
    for (const redeal of redealsOf(record)) {
      const { backup: source, request, end, custodianApprovals } = redeal;
      if (source === undefined || end !== undefined || isExpired(redeal, now)) continue;
      warnings.push(
        `client ${request.client} is restoring key ${keyText(record)} from a backup to ${request.parties.join(", ")}: ` +
          `${custodianApprovals.size} of ${source.opening} custodians have approved; the stated reason is: ${request.reason}`,
      );
    }
  }
  return { guards: [...guards.values()], warnings, without };
}

/** A production cluster has the warning `no-backup` in place of the first note. `isOff`: the asking client makes none. */
export function notesOnBackups(
  { guards, without }: KeyCustody,
  { keys, isProduction }: Pick<Cluster, "keys" | "isProduction">,
  isOff: boolean,
): string[] {
  const hasCustodians = keys.custodians.length > 0;
  const notes: string[] = [];
  if (!isProduction && without.length > 0 && (guards.length > 0 || hasCustodians)) {
    const although = guards.length > 0 ? "other keys do" : "the cluster has custodians";
    notes.push(`these keys have no backup, although ${although}: ${listText(without)}`);
  }
  if (hasCustodians && isOff)
    notes.push(
      "this client does not back up new keys: set automaticBackups = true in client.toml, and restart thsm-pkcs11d",
    );
  return notes;
}

/**
 * The custodians who got envelopes only in attempts that were not activated. NATS may have kept those envelopes, so
 * they count even without a file.
 */
function unfinishedSets(record: KeyRecord): CustodianSet[] {
  const finished = new Set(record.backups.filter((one) => isFinished(record, one)).map(nameOf));
  return jointsOf(record)
    .flatMap(({ hasDealt, custodians }) => (hasDealt ? (custodians ?? []) : []))
    .filter((one) => !finished.has(nameOf(one)));
}

function nameOf({ opening, custodians }: CustodianSet): string {
  return JSON.stringify([opening, custodians.map(({ key }) => key)]);
}
