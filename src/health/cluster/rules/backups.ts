/** @module The rules on backups: their custodians, their copies, and restores in progress. */
import { custodianText } from "../../../identity/custodian.js";
import { isFinished, presentBackup } from "../../../keys/backups.js";
import {
  jointsOf,
  redealsOf,
  type CustodianSet,
  type KeyRecord,
} from "../../../keys/key-record.js";
import {
  otherCustodiansRemedy,
  otherCustodiansText,
  unapprovedText,
} from "../../../keys/other-custodians.js";
import { isExpired } from "../../../keys/redeal.js";
import { mayHaveOtherCustodians } from "../../../streams/wire/cluster-digest.js";
import { dayMs } from "../../../base/util/durations.js";
import { keysText, keyText, listText, titleOf } from "../../../base/util/key-groups.js";
import { locateBackups } from "../backup-copies.js";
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
  checkRestores,
  checkRehearsal,
  eachKey("backup-missing", describeMissing),
  eachKey("backup-not-copied", describeUncopied),
  noteSingleCopies,
];

function identify({ opening, custodians }: CustodianSet): string {
  return JSON.stringify([opening, custodians.map(({ key }) => key)]);
}

function isMissing({ keyId }: KeyRecord, view: View): boolean {
  return locateBackups(view).copies.get(keyId)?.length === 0;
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

function* checkRestores(view: View): Findings {
  for (const record of listActive(view)) {
    for (const redeal of redealsOf(record)) {
      const { backup, request, end, custodianApprovals } = redeal;
      if (!backup || end || isExpired(redeal, view.nowMs)) continue;
      const text = `client ${request.client} is restoring key ${keyText(record)} from a backup to ${request.parties.join(", ")}: ${custodianApprovals.size} of ${backup.opening} custodians have approved; the stated reason is: ${request.reason}`;
      yield { code: "restore-in-progress", text };
    }
  }
}

/** Custodians lose their key files and passphrases unnoticed. Only a rehearsal or a restore shows that they have not. */
function* checkRehearsal({ history, backups, nowMs }: View): Findings {
  const isOld = ({ time }: { time: string }): boolean => Date.parse(time) < nowMs - 365 * dayMs;
  const proofs = history.events.filter(({ kind }) => kind === "rehearsal" || kind === "restore");
  if (backups.length === 0 || !history.backups.values().some(isOld) || !proofs.every(isOld)) return;
  const text =
    "the custodians have opened no backup for a year, so their key files or passphrases may be lost. Rehearse with a throwaway key: see docs/keys/backup.md, “Check your backups”";
  yield { code: "rehearsal-due", text };
}

function describeMissing(key: KeyRecord, view: View): KeyText {
  if (!isMissing(key, view)) return false;
  return ": no machine reports the current backup in its backupDirectory. Put a copy there on a client, or make a new backup (docs/keys/backup.md)";
}

function describeUncopied(key: KeyRecord, view: View): KeyText {
  const { copies, late } = locateBackups(view);
  const keepers = late.get(key.keyId);
  if (!keepers || isMissing(key, view)) return false;
  const source = copies.get(key.keyId)?.[0]?.machine ?? "the client that made it";
  return `: auditor ${keepers.join(", ")} has no copy of the current backup. Check that thsm-pkcs11d runs on ${source}, then run thsm audit archive on the auditor's host. Or copy the file to its backupDirectory`;
}

/** Only a note, because the administrators may copy the files to places that make no reports. */
function* noteSingleCopies(view: View): Findings {
  const { roster, backupKeepers } = view.cluster;
  const single = listMargins(view).filter(({ backupCopies }) => backupCopies?.length === 1);
  if (!roster || backupKeepers.length > 0 || single.length === 0) return;
  const flags = `${roster.backupCopies ? "" : " --backup-copies"}${roster.archiving.length > 0 ? "" : " --archiving AUDITOR"}`;
  yield note(
    `only one machine has the backup of ${keysText(single)}. To let the archiving auditors keep copies, run thsm cluster change${flags}`,
  );
}
