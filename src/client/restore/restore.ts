/** @module Decides which keys to restore, and whether in place or as new keys. */
import { isDestroyed } from "../../keys/custodians/current-backup.js";
import type { OpenedBackup } from "../../keys/custodians/saved-keys.js";
import { withLockNotice } from "../../keys/custodians/lock-notice.js";
import { HsmError } from "../../base/errors.js";
import { requireDealer } from "../../keys/dealers.js";
import { wasActivated } from "../../keys/dealing.js";
import { needsGuard } from "../../keys/guard-record.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { isRehearsal, markRehearsal } from "../../keys/rehearsal.js";
import { keysText, listText } from "../../base/util/key-groups.js";
import type { RedealResult, RestoreOptions } from "../api.js";
import { chooseBackups, type ChosenBackup } from "./choose.js";
import type { IndexedContext, RestoreContext } from "./context.js";
import { protectionsOf } from "./protections.js";
import { PublicKeys } from "./public-keys.js";
import { chooseRehearsed } from "./rehearsed-keys.js";
import { restoreAsNew } from "./restore-as-new.js";
import { restoreActive } from "./restore-active.js";

/** @throws HsmError as `HsmClient.restoreKeys` */
export async function restoreKeys(
  context: RestoreContext,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RedealResult[]> {
  // A rehearsal reconstructs the key too.
  requireDealer(context.cluster, context.client, "restore keys or rehearse a restore");
  if (options.isRehearsal !== true && isRehearsal({ ...options, restores: "" })) {
    const text = "this reason marks a rehearsal: add --rehearse, or give another --reason";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const reason = options.isRehearsal === true ? markRehearsal(options.reason) : options.reason;
  const publicKeys = new PublicKeys(context.bus.keys);
  return await restore({ ...context, publicKeys }, { ...options, reason }, signal).finally(
    publicKeys.close,
  );
}

async function restore(
  context: IndexedContext,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RedealResult[]> {
  const { asNew = false, onRemark } = options;
  const [revived, keyIds] = [new Set(options.revived), options.keyIds && new Set(options.keyIds)];
  const isAsNew = asNew || revived.size > 0;
  const wanted = (await chooseBackups(context, options)).filter((one) => {
    const { path, file } = one.backup;
    const state = lifeOf(one);
    // A destroyed key is restored only if its file is named explicitly, not because it shares a directory.
    const isWanted =
      state === "active" ? !isAsNew : revived.has(path) || (asNew && state === "not recorded");
    if (!isWanted) onRemark?.(`${path}: skipped, because its key is ${state} (${file.label})`);
    return isWanted;
  });
  const isSelected = ({ record }: ChosenBackup): boolean =>
    isAsNew || keyIds === undefined || keyIds.has(record?.keyId ?? "");
  const [selected, others] = [wanted.filter(isSelected), wanted.filter((one) => !isSelected(one))];
  if (options.isRehearsal !== true) {
    for (const { backup, record } of others)
      onRemark?.(`${backup.path}: skipped, because key ${record?.label} needs no restore`);
  } else if (others.length > 0) {
    onRemark?.(`skipped ${keysText(others.flatMap(({ record }) => record ?? []))}: not selected`);
  }
  if (selected.length === 0 && wanted.length > 0) {
    const text =
      options.isRehearsal === true
        ? "no key in these backups is selected: specify the directory that has their backups"
        : "no key in these backups needs a restore: thsm status shows how to repair a key that cannot sign. If nodes are permanently gone, specify them with --lost";
    throw new HsmError("ERR_UNKNOWN_KEY", text);
  }
  if (selected.length === 0) {
    const text = isAsNew
      ? "every key in these backups is active or was destroyed: to restore a destroyed key, specify its backup file instead of a directory"
      : "no key in these backups is active: use --as-new to restore one as a new key";
    throw new HsmError("ERR_UNKNOWN_KEY", text);
  }
  const { chosen, recheck } =
    options.isRehearsal === true
      ? await chooseRehearsed(context.client, selected, options)
      : { chosen: selected, recheck: undefined };
  if (chosen.length === 0) return [];
  if (isAsNew) {
    const keys = chosen.map((one) => {
      const found = protectionsOf(one, options);
      const locked = found.locked || wasLocked(context, one.backup);
      return { backup: one.backup, protections: { ...found, locked } };
    });
    const doubtful = keys.filter(
      ({ protections }, i) => !protections.locked && chosen[i]?.record?.state !== "destroyed",
    );
    const isAnswered = options.locked !== undefined || options.isRehearsal === true;
    if (doubtful.length > 0 && !isAnswered) {
      for (const { protections } of doubtful)
        for (const text of protections.remarks) onRemark?.(text);
      throw new HsmError(
        "ERR_CONFLICT",
        `THSM_KEY has no record of ${listText(doubtful.map(({ protections }) => protections.label))}, and the files cannot show a guard from after their dates. Restore each key that had a guard with its file and --locked. For the others, repeat the command with --unguarded`,
      );
    }
    return await restoreAsNew(context, keys, options, signal, recheck);
  }
  const locked = chosen.flatMap(({ backup, record }) =>
    record && needsGuard(record) ? [backup.file] : [],
  );
  const request = { ...options, reason: withLockNotice(options.reason, locked) };
  // The record decides whether the new shares are locked. It may be rolled back, or be that of a decoy with the same public key.
  const open = chosen.find(
    ({ backup, record, states }) =>
      !(record && needsGuard(record)) &&
      (options.locked === true ||
        isOfLockedKey(context, backup) ||
        states.some(({ key, locked: wasSo }) => wasSo && key === record?.keyId)),
  );
  if (open !== undefined) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${open.backup.path}: THSM_KEY shows key ${open.record?.keyId} without a guard, so this restore would not lock it. If the key had a guard, see docs/keys/guards.md. To add a first guard, restore the key without --locked, and run thsm ceremony guard`,
    );
  }
  const isMoved = chosen.some(
    ({ record }) => (options.token ?? record?.proposal.token) !== record?.proposal.token,
  );
  if (isMoved || options.clients !== undefined || options.undestroyable === true) {
    const text =
      "a recorded key keeps its token, clients and protection: --token, --client and --undestroyable need --as-new";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const keys = chosen.map(({ backup, record }) => ({
    keyId: record?.keyId ?? backup.file.key,
    backup,
  }));
  return await restoreActive(context, keys, request, signal, recheck);
}

function lifeOf({ record, states }: ChosenBackup): KeyRecord["state"] | "not recorded" {
  if (record !== undefined) return record.state;
  return isDestroyed(states) ? "destroyed" : "not recorded";
}

/** Only the file's own key counts, because a false record must not block a restore. */
function isOfLockedKey({ publicKeys }: IndexedContext, { file }: OpenedBackup): boolean {
  const isOwn = ({ keyId, proposal, dealing }: KeyRecord): boolean =>
    keyId === file.key && proposal.token === file.token && wasActivated(dealing.state);
  return (
    file.requires?.includes("guard") === true ||
    publicKeys.find(file.publicKey).some((one) => isOwn(one) && needsGuard(one))
  );
}

/** The backup may be older than the guard, and the key may have had several ids. */
function wasLocked(
  { publicKeys, cluster, client }: IndexedContext,
  { file }: OpenedBackup,
): boolean {
  return publicKeys.find(file.publicKey).some(
    (one) =>
      needsGuard(one) &&
      // Another token's client could claim the public key, to have a ZSK restored locked.
      (one.keyId === file.key || cluster.mayUse(client, one.proposal.token)) &&
      wasActivated(one.dealing.state),
  );
}
