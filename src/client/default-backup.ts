/** @module The backup that a new key gets unless its caller specifies one. */
import { readCustodian } from "../custodians/key-file.js";
import type { KeySettings } from "../identity/key-settings.js";
import { majorityOf } from "../util/threshold.js";
import type { BackupWish } from "./api.js";
import type { ClientConfig } from "./config.js";

/** A majority of the custodians, unless `[keys]` demands more. */
export function automaticThreshold(
  keys: Pick<KeySettings, "custodians" | "custodianThreshold">,
): number {
  return Math.max(keys.custodianThreshold, majorityOf(keys.custodians.length));
}

/** The custodians of client.toml take precedence over those of `[keys]`. @throws as `readCustodian` */
export async function defaultBackup(
  config: ClientConfig,
  keys: KeySettings | undefined,
): Promise<BackupWish | undefined> {
  const { custodians: files, custodianThreshold: opening, backupDirectory: directory } = config;
  if (directory === undefined) return undefined;
  if (files !== undefined) {
    const custodians = await Promise.all(files.map(readCustodian));
    return { custodians, directory, ...(opening === undefined ? {} : { opening }) };
  }
  if (!config.automaticBackups || !keys?.custodians.length) return undefined;
  return { custodians: keys.custodians, directory, opening: opening ?? automaticThreshold(keys) };
}
