/** @module Warns of backups that are not for the cluster's present custodians. It never refuses one, so that rollovers continue. */
import { setTimeout as delay } from "node:timers/promises";
import type { CustodianSet } from "../keys/key-record.js";
import {
  otherCustodiansRemedy,
  otherCustodiansText,
  unapprovedText,
} from "../keys/other-custodians.js";
import { reportsOf } from "../streams/channels/heartbeats.js";
import { mayHaveOtherCustodians } from "../streams/wire/cluster-digest.js";
import type { GenerateKeyOptions, RecordedBackup } from "./api.js";
import type { Bus } from "./bus.js";
import { custodianSetOf } from "./changes/backup.js";
import type { ClientConfig } from "./config.js";

type Settings = Pick<ClientConfig, "acceptCustodians">;

/** A node reports every second, so a command that has just connected may have no report yet. */
const firstReportMs = 1500;

/** For a backup that this client makes. */
export async function warnOfCustodians(
  bus: Bus,
  config: Settings,
  { backup, onWarning }: Pick<GenerateKeyOptions, "backup" | "onWarning">,
): Promise<void> {
  if (backup === undefined) return;
  const unapproved = unapprovedText(bus.cluster);
  const reason =
    (await checkOf(bus, config))(custodianSetOf(backup)) ??
    (unapproved && `is for custodians who ${unapproved}`);
  if (reason === undefined) return;
  onWarning?.(`the new backup ${reason}`);
  bus.log.warn(
    { event: "backup-for-other-custodians", reason },
    "a new backup may not be for the cluster's present custodians: run thsm status",
  );
}

/** Marks the present backups of active keys. */
export async function withCustodianWarnings(
  bus: Bus,
  config: Settings,
  backups: readonly RecordedBackup[],
): Promise<readonly RecordedBackup[]> {
  if (backups.length === 0) return backups;
  const check = await checkOf(bus, config);
  return backups.map((one) => {
    const reason = one.state === "present" && one.keyState === "active" ? check(one) : undefined;
    if (reason === undefined) return one;
    const custodianWarning = `the backup of key ${JSON.stringify(one.label)} ${reason}`;
    return Object.assign({ custodianWarning }, one);
  });
}

async function checkOf(
  bus: Bus,
  { acceptCustodians }: Settings,
): Promise<(backup: CustodianSet) => string | undefined> {
  const nodes = (await dissentingNodes(bus)).join(", ");
  return (backup) => {
    if (nodes !== "")
      return `may be for former custodians, because this host has another cluster.toml than ${nodes}. Run thsm status, and update the host that is outdated`;
    const text = otherCustodiansText(bus.cluster, backup, acceptCustodians);
    return text && `is ${text}. ${otherCustodiansRemedy}`;
  };
}

async function dissentingNodes({ cluster, connection }: Bus): Promise<string[]> {
  if (cluster.keys === undefined || cluster.roster?.custodians !== undefined) return [];
  const endMs = performance.now() + firstReportMs;
  while (reportsOf(connection).size === 0 && performance.now() < endMs) await delay(50);
  return mayHaveOtherCustodians(cluster, reportsOf(connection));
}
