/** @module Chooses among the backups of one public key. Pure. */
import { groupKeys } from "../../base/util/key-groups.js";
import type { SavedKeyState } from "./key-state.js";
import type { OnRemark, OpenedBackup, SavedKey } from "./saved-keys.js";

export interface Choice {
  readonly backup: OpenedBackup;
  /** Why the user must choose instead. */
  readonly conflict?: string;
}

/** Chooses by the state files, when no cluster has a record of the key. */
export function chooseByStates(
  saved: SavedKey,
  named: ReadonlySet<string>,
  onRemark: OnRemark,
): Choice {
  const backups = preferNamed(saved.backups, named);
  const present = groupHistories(saved).filter((one) => backups.some((file) => isIn(one, file)));
  const living = present.filter((one) => !isDestroyed(one));
  const [states = [], ...rivals] = living.length > 0 ? living : present;
  // Any client can create a key with another's public key, and write anything into the header of its backup.
  const claims = present.flat().flatMap((state) => {
    const own = backups.filter(({ hash }) => state.backups.includes(hash));
    return own.length === 0 ? [] : { state, file: currentBackup(own, state.backups, undefined) };
  });
  const differ = (nameOf: (claim: (typeof claims)[number]) => string): boolean =>
    groupKeys(claims, nameOf).length > 1;
  const isDisputed =
    differ(({ file }) => file.hash) && (rivals.length > 0 || differ(({ state }) => state.token));
  const backup = currentBackup(backups, orderBackups(states), isDisputed ? undefined : onRemark);
  if (!isDisputed) {
    warnOfLater(backup, backups, states, onRemark);
    return { backup };
  }
  const files = claims.map(
    ({ state, file }) => `${file.path} for key ${state.key.slice(0, 8)} of token ${state.token}`,
  );
  const conflict = `several keys have the public key of ${backup.file.label}. Specify the file that is yours: ${files.join("; ")}`;
  return { backup, conflict };
}

export function newestTime(states: readonly SavedKeyState[]): string | undefined {
  return states
    .map(({ time }) => time)
    .toSorted()
    .at(-1);
}

/** A state file that is older than a backup cannot know it. The backup's date proves nothing, so the user decides. */
function warnOfLater(
  chosen: OpenedBackup,
  backups: readonly OpenedBackup[],
  states: readonly SavedKeyState[],
  onRemark: OnRemark,
): void {
  const time = newestTime(states);
  for (const { path, hash, file } of backups) {
    if (time === undefined || hash === chosen.hash || file.time <= time) continue;
    if (states.some((one) => one.backups.includes(hash))) continue;
    onRemark?.(
      `warning: the state file of key ${chosen.file.label} may be outdated, because it is from ${time}, and ${path} is from ${file.time}. If you backed the key up then, stop now and specify that file`,
    );
  }
}

/** The ids from whose backups the backup's own key was restored. */
export function listFormerIds({ backups, states }: SavedKey, { file }: OpenedBackup): string[] {
  const { backups: own = [] } = states.find(({ key }) => key === file.key) ?? {};
  return backups.flatMap(({ hash, file: { key } }) =>
    key !== file.key && own.includes(hash) ? key : [],
  );
}

/** The states of the backup's key, and of the keys that were restored from it. The newest comes first. */
export function findHistory(saved: SavedKey, backup: OpenedBackup): readonly SavedKeyState[] {
  const own = groupHistories(saved).filter((one) => isIn(one, backup));
  return own.length === 0 ? saved.states : saved.states.filter((one) => own.flat().includes(one));
}

/** The state of an id that was lost with its cluster stays active. So does the key then, which is the safer error. */
export function isDestroyed(states: readonly SavedKeyState[]): boolean {
  return states.length > 0 && states.every(({ state }) => state === "destroyed");
}

/** A key that was restored under a new id shares a backup with its former id. */
function groupHistories({ states }: SavedKey): SavedKeyState[][] {
  let histories: SavedKeyState[][] = [];
  for (const state of states) {
    const linked = histories.filter((history) =>
      history.some(({ backups }) => backups.some((hash) => state.backups.includes(hash))),
    );
    histories = [...histories.filter((one) => !linked.includes(one)), [...linked.flat(), state]];
  }
  return histories;
}

function isIn(history: readonly SavedKeyState[], { hash, file }: OpenedBackup): boolean {
  return history.some(({ key, backups }) => key === file.key || backups.includes(hash));
}

/** The hashes of all backups, each after those that precede it in any state. */
function orderBackups(history: readonly SavedKeyState[]): string[] {
  const places = new Map<string, number>();
  for (const { backups } of history.flatMap(() => history)) {
    let place = -1;
    for (const hash of backups)
      places.set(hash, (place = Math.max(place + 1, places.get(hash) ?? 0)));
  }
  return [...places].toSorted(([, a], [, b]) => a - b).map(([hash]) => hash);
}

/**
 * The newest of a key's backups. `recorded` has the hashes of its genuine ones, the newest last. Anybody can write a
 * file with a later date, so those come first.
 */
export function currentBackup(
  backups: readonly OpenedBackup[],
  recorded: readonly string[],
  onRemark: OnRemark,
): OpenedBackup {
  const rank = ({ hash }: OpenedBackup): number => recorded.lastIndexOf(hash);
  const distinct = groupKeys(backups, ({ hash }) => hash).flatMap(([, same]) => same.slice(0, 1));
  const [best, ...rest] = distinct.toSorted(
    (a, b) =>
      rank(b) - rank(a) ||
      (a.file.key === b.file.key ? b.file.epoch - a.file.epoch : 0) ||
      b.file.time.localeCompare(a.file.time),
  );
  if (best === undefined) throw new TypeError("a key has no backup");
  for (const one of rest) {
    const isEarlier = one.file.key === best.file.key && one.file.epoch < best.file.epoch;
    onRemark?.(
      rank(best) >= 0 && rank(one) < 0 && !isEarlier
        ? `${one.path}: skipped: it is not a recorded backup of key ${best.file.label}. To use it, specify the file`
        : `${one.path}: skipped: a newer backup exists, ${best.path}`,
    );
  }
  if (rank(best) < recorded.length - 1) {
    onRemark?.(
      `warning: ${best.path} is not the newest recorded backup of key ${best.file.label}, whose hash starts with ${recorded.at(-1)?.slice(0, 16)}. Its custodians may have destroyed their key files`,
    );
  }
  return best;
}

/** The files that the user has named take precedence over those that only share a directory. */
export function preferNamed(
  backups: readonly OpenedBackup[],
  named: ReadonlySet<string>,
): readonly OpenedBackup[] {
  const own = backups.filter(({ path }) => named.has(path));
  return own.length > 0 ? own : backups;
}
