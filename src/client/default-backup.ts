/** @module The backup that a new key gets unless its caller specifies one. */
import { readCustodian } from "../keys/custodians/key-file.js";
import type { Cluster } from "../identity/cluster.js";
import { generationFault, type KeySettings } from "../identity/key-settings.js";
import { areFormerCustodians } from "../keys/other-custodians.js";
import { majorityOf } from "../base/util/threshold.js";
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
  const { keys, rosters = [] } = cluster ?? {};
  const isFormer = listed && cluster && areFormerCustodians(cluster, listed);
  const hasOwn = listed !== undefined && !(isFormer && keys?.custodians.length);
  const custodians = hasOwn ? listed : keys?.custodians;
  if (!custodians?.length || (listed === undefined && !config.automaticBackups)) return undefined;
  if (keys === undefined || (hasOwn && !couldFit(keys, custodians)))
    return { custodians, directory, ...(opening && { opening }) };
  if (listed && !hasOwn)
    onOutdated(
      "client.toml lists former custodians, so the backup is for the cluster's present ones. Replace custodians there with automaticBackups = true",
    );
  const usual = hasOwn ? majorityOf(custodians.length) : automaticThreshold(keys);
  // A threshold that was chosen for the former custodians can be too low for the present ones.
  const wanted = listed && !hasOwn ? Math.max(opening ?? 0, usual) : (opening ?? usual);
  // A change of the roster must neither stop the rollovers of a host that nobody has edited, nor make it a dealer.
  const fitted = rosters.some(({ change }) => change?.custodians)
    ? Math.min(Math.max(wanted, keys.custodianThreshold), custodians.length)
    : wanted;
  if (opening !== undefined && fitted !== opening)
    onOutdated(
      `custodianThreshold in client.toml does not fit the cluster's custodians, so the backup needs ${fitted} of them. Remove that setting`,
    );
  return { custodians, directory, opening: fitted };
}

/** Whether the nodes accept these custodians with some threshold. */
function couldFit(keys: KeySettings, custodians: BackupWish["custodians"]): boolean {
  const backup = { custodians, opening: custodians.length };
  return generationFault(keys, keys.threshold, backup) === undefined;
}
