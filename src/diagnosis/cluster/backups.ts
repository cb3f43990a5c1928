/** @module What `thsm status` reports on backups: the custodians of each key, and restores in progress. */
import { custodianText } from "../../identity/custodian.js";
import { isFinished, presentBackup } from "../../keys/backups.js";
import { jointsOf, redealsOf, type CustodianSet, type KeyRecord } from "../../keys/key-record.js";
import { isExpired } from "../../keys/redeal.js";
import { keyText, type NamedKey } from "../../util/key-groups.js";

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
}

/** `isMissing`: no machine has that key's present backup. */
export function custodyOf(
  records: Iterable<KeyRecord & Pick<NamedKey, "name">>,
  now: number,
  isMissing: (keyId: string) => boolean = () => false,
): KeyCustody {
  const guards = new Map<string, KeyGuard & { keys: string[] }>();
  const warnings: string[] = [];
  for (const record of records) {
    const { state, label } = record;
    if (state !== "active") continue;
    const backup = presentBackup(record);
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
  return { guards: [...guards.values()], warnings };
}

/** `isOff`: the asking client makes no backups, although the cluster has custodians. */
export function notesOnBackups(isOff: boolean): string[] {
  const text =
    "this client does not back up new keys: set automaticBackups = true in client.toml, and restart thsm-pkcs11d";
  return isOff ? [text] : [];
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
