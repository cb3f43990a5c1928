/** @module The rules on backups: their custodians and their copies. */
import { custodianText } from "../../../identity/custodian.js";
import { isFinished, presentBackup } from "../../../keys/backups.js";
import { jointsOf, type CustodianSet, type KeyRecord } from "../../../keys/key-record.js";
import {
  otherCustodiansRemedy,
  otherCustodiansText,
  unapprovedText,
} from "../../../keys/other-custodians.js";
import { mayHaveOtherCustodians } from "../../../streams/wire/cluster-digest.js";
import { listText, titleOf } from "../../../base/util/key-groups.js";
import { isSpread, locateBackups } from "../backup-copies.js";
import { listMargins } from "../reserves.js";
import type { KeyGuard } from "../types.js";
import type { View } from "../view.js";
import {
  eachKey,
  listActive,
  note,
  warnOfKeys,
  type Findings,
  type KeyText,
  type Rule,
} from "./rule.js";
import { isPrecious } from "./shares.js";

export const backupRules: readonly Rule[] = [
  checkUnsaved,
  checkCustodians,
  eachKey("backup-missing", describeMissing),
  checkCopies,
];

function identify({ opening, custodians }: CustodianSet): string {
  return JSON.stringify([opening, custodians.map(({ key }) => key)]);
}

function isMissing({ keyId }: KeyRecord, view: View): boolean {
  return locateBackups(view).missing.has(keyId);
}

/** The sets of custodians who can restore keys. */
export function listCustodians(view: View): KeyGuard[] {
  const guards = new Map<string, KeyGuard & { keys: string[] }>();
  for (const record of listActive(view)) {
    const finished = record.backups.filter((one) => isFinished(record, one)).map(identify);
    // NATS may have kept the envelopes of an attempt that was not activated, so those count even without a file.
    const sets = jointsOf(record)
      .flatMap(({ hasDealt, custodians }) => (hasDealt && custodians) || [])
      .filter((one) => !finished.includes(identify(one)));
    const backup = presentBackup(record);
    if (backup && !isMissing(record, view)) sets.unshift(backup);
    for (const [id, { opening, custodians }] of new Map(sets.map((one) => [identify(one), one]))) {
      const guard = { opening, custodians: custodians.map(custodianText), keys: [] };
      guards.getOrInsert(id, guard).keys.push(record.label);
    }
  }
  return [...guards.values()];
}

function* checkUnsaved(view: View): Findings {
  const { cluster, client } = view;
  const unsaved = listActive(view).filter((one) => !one.owner && !presentBackup(one));
  const hasCustodians = cluster.keys.custodians.length > 0;
  if (cluster.isProduction) {
    // A key without a spare share has a graver warning.
    const spared = new Set(
      listMargins(view).flatMap(({ keyId, spareShares }) => (spareShares > 0 ? keyId : [])),
    );
    const text =
      ": there is no backup, so one mistake on all nodes would destroy the key. See docs/keys/backup.md, “Back up a key”";
    yield* warnOfKeys(
      "no-backup",
      unsaved,
      (key) => spared.has(key.keyId) && isPrecious(key, view) && text,
    );
  } else if (unsaved.length > 0) {
    const although =
      listCustodians(view).length > 0
        ? "other keys do"
        : hasCustodians && "the cluster has custodians";
    const titles = listText(unsaved.map((key) => titleOf(key) ?? ""));
    if (although) yield note(`these keys have no backup, although ${although}: ${titles}`);
  }
  if (hasCustodians && client && client.backupDirectory === undefined)
    yield note(
      "this client does not back up new keys: set automaticBackups = true in client.toml, and restart thsm-pkcs11d",
    );
}

function* checkCustodians(view: View): Findings {
  const { cluster, nodeReports, config } = view;
  // An outdated host must not advise a backup for its own custodians.
  const remedy =
    mayHaveOtherCustodians(cluster, nodeReports).length > 0
      ? "That is by this host's cluster.toml, which differs from that of a node: first update the host that is outdated"
      : otherCustodiansRemedy;
  yield* warnOfKeys("backup-for-other-custodians", listActive(view), (record) => {
    const backup = presentBackup(record);
    const text = backup && otherCustodiansText(cluster, backup, config?.acceptCustodians);
    return text && `: the backup is ${text}. ${remedy}`;
  });
  const unapproved = unapprovedText(cluster);
  if (unapproved) yield { code: "custodians-unapproved", text: `the custodians ${unapproved}` };
}

function describeMissing(key: KeyRecord, view: View): KeyText {
  if (!isMissing(key, view)) return false;
  return ": no machine reports the current backup in its backupDirectory. Put a copy there on a client, or make a new backup (docs/keys/backup.md)";
}

/** An auditor's directory is the one that leaves the site, so it needs every backup. A development cluster has only one machine. */
function* checkCopies(view: View): Findings {
  const { roster, backupKeepers, isProduction } = view.cluster;
  const { copies, missing, late } = locateBackups(view);
  const flags = `${roster?.backupCopies ? "" : " --backup-copies"}${roster?.archiving.length ? "" : " --archiving AUDITOR"}`;
  yield* warnOfKeys("backup-not-copied", listActive(view), (key) => {
    const [held = [], due] = [copies.get(key.keyId), late.get(key.keyId)];
    if (due === undefined || missing.has(key.keyId)) return false;
    const { without, isUnsure } = due;
    const isFew = isProduction && !isUnsure && isPrecious(key, view) && !isSpread(held, view);
    const auditors = without.filter((name) => backupKeepers.includes(name));
    if (!isFew && auditors.length === 0) return false;
    const holders = held.map(({ machine }) => machine).join(", ") || "no running machine";
    const fault = isFew
      ? `the current backup needs two running machines, of which one is no node, but it is on ${holders}`
      : `auditor ${auditors.join(", ")} reports no copy of the current backup`;
    const remedy =
      without.length > 0 && roster?.backupCopies
        ? `Check that ${without.join(", ")} ${without.length === 1 ? "runs and reports" : "run and report"}: a client's thsm-pkcs11d and an auditor's thsm audit archive fetch the file from a machine that has it`
        : flags
          ? `To let other machines keep copies, run thsm cluster change${flags}`
          : "Add an archiving auditor, or a client of the token, on another machine";
    return `: ${fault}. ${remedy}`;
  });
}
