/**
 * @module The file KEYID.state beside a key's backups. A backup never changes, so after a loss of THSM_KEY only this file
 * shows which backup is the current one, whether the key was destroyed, and how it was protected. It is neither secret nor signed.
 * Each has a copy with its time in the name, which the older file of another directory cannot overwrite.
 */
import { basename, join } from "node:path";
import { writeFileDurably } from "../../identity/secret-file.js";
import { isFinished } from "../backups.js";
import { requiresRoundTags, wasActivated } from "../dealing.js";
import { openProposedKey } from "../group-key.js";
import { needsGuard } from "../guard-record.js";
import type { KeyRecord } from "../key-record.js";
import {
  canonical,
  IsKeyId,
  IsList,
  IsName,
  IsNameList,
  IsParty,
  IsText,
  IsTime,
  MayBeAbsent,
} from "../../streams/wire/fields.js";
import { unlessRefused } from "../../base/errors.js";
import { rm } from "../../base/process/files.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { parseJson, validatedKnown } from "../../base/validation/validate.js";
import { Equals, IsBoolean, IsIn, Matches, MaxLength } from "../../base/validation/validators.js";
import { publicKeyText } from "./backup.js";
import { readSavedFile } from "./saved-file.js";

const mostBackups = 1000;

export class SavedKeyState {
  @Equals(1) readonly version: number = 1;
  @Equals("thsm-key-state") readonly type: string = "thsm-key-state";
  @IsKeyId() readonly key!: string;
  /** The public key, as in the backup's header. */
  @Matches(canonical) @MaxLength(1024) readonly publicKey!: string;
  @IsIn(["active", "destroyed"]) readonly state!: "active" | "destroyed";
  /** When its scheduled deletion is due. */
  @MayBeAbsent() @IsTime() readonly ends?: string;
  /** The hashes of the backups of its completed dealings, newest last. */
  @IsList(/^[0-9a-f]{64}$/, 1, mostBackups, 64) readonly backups!: string[];
  @IsName() readonly token!: string;
  @IsText(255) readonly label!: string;
  @Matches(/^([0-9a-f]{2}){1,255}$/) readonly id!: string;
  @MayBeAbsent() @IsNameList() readonly clients?: string[];
  @IsParty() readonly threshold!: number;
  @IsBoolean() readonly undestroyable!: boolean;
  /** It is guarded or locked. */
  @IsBoolean() readonly locked!: boolean;
  @IsBoolean() readonly roundTags!: boolean;
  /** When the file was written. It decides between the files of two directories. */
  @IsTime() readonly time!: string;
}

/**
 * The state to save beside a key's backups. Undefined for a key that was never active, has no backup, or is of an unknown
 * scheme.
 */
export function extractKeyState(record: KeyRecord): SavedKeyState | undefined {
  const { keyId, state, ends, label, id, proposal, dealing } = record;
  const backups = record.backups.filter((one) => isFinished(record, one)).map(({ hash }) => hash);
  if (backups.length === 0 || !wasActivated(dealing.state)) return undefined;
  const publicKey = unlessRefused(() => publicKeyText(openProposedKey(proposal)));
  if (publicKey === undefined) return undefined;
  return {
    version: 1,
    type: "thsm-key-state",
    key: keyId,
    publicKey,
    state: state === "active" ? state : "destroyed",
    ...omitUndefined({ ends }),
    backups: backups.slice(-mostBackups),
    token: proposal.token,
    label,
    id,
    ...(proposal.clients && { clients: proposal.clients }),
    threshold: dealing.threshold,
    undestroyable: record.isUndestroyable,
    locked: needsGuard(record),
    roundTags: requiresRoundTags(dealing),
    time: new Date().toISOString(),
  };
}

export function stateFileOf(directory: string, keyId: string): string {
  return join(directory, `${keyId}.state`);
}

/** The name has no colon, because removable media refuse that. */
function locateDatedFile(directory: string, { key, time }: SavedKeyState): string {
  return join(directory, `${key}.${time.replaceAll(/[^\dTZ]/g, "")}.state`);
}

export function isStateFile(path: string): boolean {
  return /^[0-9a-f]{32}(\.\d+T\d+Z)?\.state$/i.test(basename(path));
}

/** The id in the name of a state file. */
export function readKeyIdFromPath(path: string): string {
  return basename(path).slice(0, 32).toLowerCase();
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_MESSAGE`, and what `node:fs` throws */
export async function readKeyState(path: string): Promise<SavedKeyState> {
  const plain = parseJson(await readSavedFile(path, "key state"));
  return validatedKnown(SavedKeyState, plain, "ERR_INVALID_ARGUMENT");
}

/**
 * Brings the key's two files in an existing directory up to date. Returns whether it wrote. It deletes only the dated copy
 * of the file that it replaces, and has merged. @throws what `node:fs` throws
 */
export async function saveKeyState(directory: string, record: KeyRecord): Promise<boolean> {
  const present = extractKeyState(record);
  if (present === undefined) return false;
  const path = stateFileOf(directory, record.keyId);
  const saved = await readKeyState(path).catch(() => undefined);
  // After the loss of its record, any client can create another key under the same id.
  if (saved !== undefined && saved.publicKey !== present.publicKey) return false;
  const state = saved === undefined ? present : mergeEarlier(present, saved);
  const isSame = saved !== undefined && formatState(state, saved.time) === formatState(saved);
  const newest = isSame ? saved : state;
  const copy = locateDatedFile(directory, newest);
  const text = formatState(newest);
  if (isSame && (await readKeyState(copy).then(formatState, () => undefined)) === text)
    return false;
  // In this order, repeated attempts on a full disk add no files.
  if (!isSame) await writeFileDurably(path, text, 0o644);
  await writeFileDurably(copy, text, 0o644);
  const former = saved?.key === state.key ? locateDatedFile(directory, saved) : copy;
  if (former !== copy) await rm(former, { force: true });
  return true;
}

/** A key never loses these, so a record without them comes from a THSM_KEY that was rolled back. */
export function mergeEarlier(present: SavedKeyState, saved: SavedKeyState): SavedKeyState {
  return Object.assign(present, {
    backups: [...new Set([...saved.backups, ...present.backups])].slice(-mostBackups),
    undestroyable: present.undestroyable || saved.undestroyable,
    locked: present.locked || saved.locked,
    roundTags: present.roundTags || saved.roundTags,
  });
}

function formatState(state: SavedKeyState, time: string = state.time): string {
  return `${JSON.stringify(Object.assign({}, state, { time }), Object.keys(new SavedKeyState()), 1)}\n`;
}
