/** @module Chooses the keys of a rehearsal, so that it reveals none to a machine that could misuse it. */
import { HsmError } from "../../base/errors.js";
import { groupKeys, keysText } from "../../base/util/key-groups.js";
import { presentBackup } from "../../keys/backups.js";
import type { OpenedBackup } from "../../keys/custodians/saved-keys.js";
import { exposuresOf } from "../../keys/exposure.js";
import { needsGuard } from "../../keys/guard-record.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { isRehearsed } from "../../keys/rehearsal.js";
import type { RestoreOptions } from "../api.js";
import type { ChosenBackup } from "./choose.js";

/** Why the key of this backup must not be reconstructed now. Undefined if it may. `record` replaces the one from the start. */
export type RehearsalCheck = (
  backup: OpenedBackup,
  record?: KeyRecord,
) => Promise<string | undefined>;

const neverHeld = "this client has never held the whole key";
const guarded = "it is a guarded KSK. To reveal it to this machine, specify its file";
const passed = "the backup has passed a rehearsal. To test it again, specify its file";

/**
 * Reports the keys that it leaves out, in one remark for each reason. `recheck` is for the moment of the reconstruction,
 * because a key may get a zone or a guard while the custodians answer.
 * @throws HsmError `ERR_REFUSED_BY_POLICY` if a named key must not be rehearsed, or if no key may be and none has been
 */
export async function chooseRehearsed(
  client: string,
  candidates: readonly ChosenBackup[],
  { named: paths, findUse, onRemark }: RestoreOptions,
): Promise<{ chosen: ChosenBackup[]; recheck: RehearsalCheck }> {
  const named = new Set(paths);
  const held = new Set(
    candidates.flatMap(({ backup, record }) => (record && hasHeld(record, client) ? backup : [])),
  );
  const records = new Map(candidates.map(({ backup, record }) => [backup, record]));
  const recheck: RehearsalCheck = async (backup, record = records.get(backup)) => {
    // A guard from after the exposure shows that this machine is no longer trusted with the key.
    if (held.has(backup))
      return record && needsGuard(record) && !named.has(backup.path) ? guarded : undefined;
    if (!named.has(backup.path)) return neverHeld;
    const use = await whyInUse(record, findUse);
    return use === undefined ? undefined : `${neverHeld}, and ${use}`;
  };
  const reasons = new Map<ChosenBackup, string | undefined>();
  for (const one of candidates) {
    const { backup, record } = one;
    const refusal = (await recheck(backup)) ?? whyOutdated(one);
    if (refusal !== undefined && named.has(backup.path))
      throw refuse(`${textOf([one])}: ${refusal}`);
    const isNeedless = record?.state === "active" && isRehearsed(record) && !named.has(backup.path);
    reasons.set(one, refusal ?? (isNeedless ? passed : undefined));
  }
  for (const [reason, keys] of groupKeys(candidates, (one) => reasons.get(one)))
    onRemark?.(`skipped ${textOf(keys)}: ${reason}`);
  const chosen = candidates.filter((one) => reasons.get(one) === undefined);
  if (chosen.length === 0 && !new Set(reasons.values()).has(passed))
    throw refuse("any key of these backups");
  const revealed = chosen.filter(({ backup }) => !held.has(backup));
  if (revealed.length > 0) {
    onRemark?.(
      `warning: this machine has never held ${textOf(revealed)}, and a rehearsal reveals it. If a zone may use it later, stop now and rehearse with a throwaway key`,
    );
  }
  const locked = chosen.filter(({ record }) => record && needsGuard(record));
  if (locked.length > 0)
    onRemark?.(
      `warning: a rehearsal reveals the guarded ${textOf(locked)} to this machine, without its approvers`,
    );
  return { chosen, recheck };
}

async function whyInUse(
  record: KeyRecord | undefined,
  findUse: RestoreOptions["findUse"],
): Promise<string | undefined> {
  // The file may be from another cluster.
  if (record === undefined) return "this cluster has no record of it, so its use is unknown";
  if (needsGuard(record)) return "it is a guarded KSK";
  return findUse === undefined ? "its use is unknown" : await findUse(record.keyId);
}

/** An unfinished operation does not count, because a mere request must not entitle a client to the key. */
function hasHeld(record: KeyRecord, client: string): boolean {
  return exposuresOf(record).some((one) => one.isCertain && one.client === client);
}

/** Such a rehearsal would reveal the key, and prove nothing about its current backup. */
function whyOutdated({ backup, record }: ChosenBackup): string | undefined {
  return record?.state === "active" && presentBackup(record)?.hash !== backup.hash
    ? "the file is not the current backup, which thsm backup verify identifies"
    : undefined;
}

function textOf(keys: readonly ChosenBackup[]): string {
  return keysText(
    keys.map(({ backup: { file }, record }) => record ?? { ...file, keyId: file.key }),
  );
}

function refuse(what: string): HsmError {
  return new HsmError(
    "ERR_REFUSED_BY_POLICY",
    `cannot rehearse ${what}. Rehearse the current backup on the client that imported or dealt the key, or use a throwaway key (docs/keys/backup.md, “Check your backups”)`,
  );
}
