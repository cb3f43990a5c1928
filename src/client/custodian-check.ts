/** @module Warns of backups that are not for the cluster's present custodians. It never refuses one, so that rollovers continue. */
import type { CustodianSet } from "../keys/key-record.js";
import {
  otherCustodiansRemedy,
  otherCustodiansText,
  unapprovedText,
} from "../keys/other-custodians.js";
import type { GenerateKeyOptions, RecordedBackup } from "./api.js";
import type { Bus } from "./bus.js";
import { custodianSetOf } from "./changes/backup.js";
import type { ClientConfig } from "./config.js";

type Settings = Pick<ClientConfig, "acceptCustodians">;

/** For a backup that this client makes. */
export function warnOfCustodians(
  bus: Bus,
  config: Settings,
  { backup, onWarning }: Pick<GenerateKeyOptions, "backup" | "onWarning">,
): void {
  if (backup === undefined) return;
  const unapproved = unapprovedText(bus.cluster);
  const reason =
    warningOf(bus, config, custodianSetOf(backup)) ??
    (unapproved && `is for custodians who ${unapproved}`);
  if (reason === undefined) return;
  onWarning?.(`the new backup ${reason}`);
  bus.log.warn(
    { event: "backup-for-other-custodians", reason },
    "a new backup may not be for the cluster's present custodians: run thsm status",
  );
}

/** Marks the present backups of active keys. */
export function withCustodianWarnings(
  bus: Bus,
  config: Settings,
  backups: readonly RecordedBackup[],
): RecordedBackup[] {
  return backups.map((one) => {
    const reason =
      one.state === "present" && one.keyState === "active"
        ? warningOf(bus, config, one)
        : undefined;
    if (reason === undefined) return one;
    const custodianWarning = `the backup of key ${JSON.stringify(one.label)} ${reason}`;
    return Object.assign({ custodianWarning }, one);
  });
}

function warningOf(bus: Bus, config: Settings, backup: CustodianSet): string | undefined {
  const text = otherCustodiansText(bus.cluster, backup, config.acceptCustodians);
  return text && `is ${text}. ${otherCustodiansRemedy}`;
}
