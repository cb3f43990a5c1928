/** @module The facts of a key record that decide who signs and what may be erased, as plain JSON. */
import { dealingsOf, type KeyRecord } from "../../src/keys/key-record.js";

export function summaryOf(record: KeyRecord): unknown {
  const { state, label, ends, owner, isUndestroyable, lastDecision, claimedEpoch } = record;
  const summary = {
    state,
    label,
    ends,
    owner,
    isUndestroyable,
    lastDecision,
    claimedEpoch,
    epoch: record.dealing.epoch,
    backups: record.backups.map(({ hash }) => hash),
    retentions: record.retentions.map(({ node, isClosed }) => (isClosed ? `${node} closed` : node)),
    dealings: dealingsOf(record).map(
      (one) =>
        `${one.epoch} ${one.state}, ${one.threshold} of ${one.parties.join(" ")}, holders [${one.holders.join()}], ` +
        `confirmed [${[...one.confirmed].join()}], erased [${[...one.erased].join()}], lost [${one.lost.join()}]`,
    ),
    changes: record.changes
      .filter(({ kind }) => kind !== "generation")
      .map(({ hash, end }) => `${hash.slice(0, 8)} ${end ?? "open"}`)
      .toSorted(),
  };
  return JSON.parse(JSON.stringify(summary));
}
