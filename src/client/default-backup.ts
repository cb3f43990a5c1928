/** @module The backup that a new key gets unless its caller specifies one. */
import { readCustodian } from "../custodians/key-file.js";
import type { Cluster } from "../identity/cluster.js";
import type { KeySettings } from "../identity/key-settings.js";
import { areFormerCustodians } from "../keys/other-custodians.js";
import { majorityOf } from "../util/threshold.js";
import type { BackupWish } from "./api.js";
import type { ClientConfig } from "./config.js";

/** A majority of the custodians, unless `[keys]` demands more. */
export function automaticThreshold(
  keys: Pick<KeySettings, "custodians" | "custodianThreshold">,
): number {
  return Math.max(keys.custodianThreshold, majorityOf(keys.custodians.length));
}

/**
 * The custodians of client.toml take precedence over the cluster's, unless they are its former ones.
 * @throws as `readCustodian`
 */
export async function defaultBackup(
  config: ClientConfig,
  cluster: Cluster | undefined,
  onOutdated: (reason: string) => void = () => {},
): Promise<BackupWish | undefined> {
  const { custodians: files, custodianThreshold: opening, backupDirectory: directory } = config;
  if (directory === undefined) return undefined;
  const listed = files && (await Promise.all(files.map(readCustodian)));
  const own = listed && { custodians: listed, directory, ...(opening && { opening }) };
  if (!cluster?.keys?.custodians.length) return own;
  if (listed ? !areFormerCustodians(cluster, listed) : !config.automaticBackups) return own;
  const { custodians } = cluster.keys;
  const usual = { custodians, directory, opening: automaticThreshold(cluster.keys) };
  if (listed)
    onOutdated(
      "client.toml lists former custodians, so the backup is for the cluster's present ones. Replace custodians there with automaticBackups = true",
    );
  if (opening === undefined) return usual;
  // A change of the roster must not stop the rollovers of a host that nobody has edited.
  if (opening > custodians.length && cluster.rosters.some(({ change }) => change?.custodians)) {
    onOutdated(
      "custodianThreshold in client.toml exceeds the number of custodians, so the backup needs all of them. Remove that setting",
    );
    return { ...usual, opening: custodians.length };
  }
  return { ...usual, opening: listed ? Math.max(opening, usual.opening) : opening };
}
