/** @module Checks that a custodian's key opens their part of each backup, without reconstructing a key. */
import { describeError } from "../../base/errors.js";
import { custodianSetText } from "../../identity/custodian.js";
import { backupHash, listCustodians, type BackupHead } from "./backup.js";
import type { CustodianKey } from "./custodian-key.js";
import { readBackupFile } from "./joint-backup.js";
import { openFilePart } from "./parts.js";
import { readSavedFile } from "./saved-file.js";

interface CheckedPart {
  readonly file: string;
  /**
   * `none`: the backup is for other custodians, or for an earlier key file of this custodian.
   * `other`: the key's newest backup lists this custodian with a different key.
   */
  readonly state: "right" | "wrong" | "none" | "other";
  readonly text: string;
  readonly backup?: BackupHead;
}

export function isBad({ state }: Pick<CheckedPart, "state">): boolean {
  return state === "wrong" || state === "other";
}

/**
 * Tests that the custodian's key opens their parts. Also detects a substituted custodian key: the newest backup then has the
 * custodian's name with another key.
 */
export async function checkParts(
  custodian: CustodianKey,
  files: readonly string[],
): Promise<CheckedPart[]> {
  const { name } = custodian;
  const checked = await Promise.all(files.map((file) => checkPart(custodian, file)));
  return checked.map((one) => {
    const { state, backup, text } = one;
    if (state !== "none" || backup?.custodians.includes(name) !== true) return one;
    const isNewest = checked.every(
      (other) => other.backup?.publicKey !== backup.publicKey || other.backup.time <= backup.time,
    );
    if (!isNewest) return one;
    return {
      ...one,
      state: "other",
      text: `${text}: the backup lists a different key for ${name} than the one in this key file`,
    };
  });
}

async function checkPart(custodian: CustodianKey, file: string): Promise<CheckedPart> {
  try {
    const bytes = await readSavedFile(file, "backup");
    const backup = readBackupFile(bytes);
    const custodianSet = { custodians: listCustodians(backup), opening: backup.opening };
    const text = `key ${backup.label}, backup ${backupHash(bytes).slice(0, 16)}, can be opened by ${custodianSetText(custodianSet)}`;
    if (!backup.custodianKeys.includes(custodian.key)) return { file, state: "none", text, backup };
    const { part, remark } = await openFilePart(custodian, backup);
    part.fill(0);
    return {
      file,
      state: "right",
      text: remark === undefined ? text : `${text}; ${remark}`,
      backup,
    };
  } catch (error) {
    return { file, state: "wrong", text: describeError(error) };
  }
}
