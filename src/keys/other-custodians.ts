/** @module Compares the custodians of a backup with the cluster's present ones. Pure. */
import { normalizeFingerprint } from "../identity/approvals.js";
import type { Cluster } from "../identity/cluster.js";
import { custodianFingerprint, custodianSetText, type Custodian } from "../identity/custodian.js";
import { hasMissedCustodians } from "../identity/roster.js";
import type { CustodianSet } from "./key-record.js";

type CustodianSource = Pick<Cluster, "keys" | "custodianHistory">;

/** The digits of a fingerprint that warnings show. */
const leastDigits = 16;

/** Whether the cluster has replaced exactly these custodians, or has removed one of them. */
export function areFormerCustodians(
  { keys, custodianHistory }: CustodianSource,
  custodians: readonly Custodian[],
): boolean {
  const present = keys.custodians;
  if (areSame(custodians, present)) return false;
  return custodianHistory.some(
    (earlier) =>
      areSame(custodians, earlier) ||
      custodians.some((one) => isAmong(one, earlier) && !isAmong(one, present)),
  );
}

/**
 * Completes "the backup is", if that is worth a warning. `accepted` is the setting `acceptCustodians`. It never covers
 * former custodians, who are told to destroy their key files.
 */
export function otherCustodiansText(
  cluster: CustodianSource,
  backup: CustodianSet,
  accepted: readonly string[] = [],
): string | undefined {
  const { custodians, custodianThreshold } = cluster.keys;
  const [actual, wanted] = [backup, { custodians, opening: custodianThreshold }].map(
    custodianSetText,
  );
  const present = custodians.length === 0 ? "the cluster has none" : `the cluster has ${wanted}`;
  if (areFormerCustodians(cluster, backup.custodians))
    return `for FORMER custodians, ${actual}, but ${present}`;
  if (custodians.length === 0 || backup.custodians.every((one) => isAccepted(one, accepted)))
    return undefined;
  if (!areSame(backup.custodians, custodians))
    return `for other custodians, ${actual}, but ${present}`;
  return backup.opening < custodianThreshold
    ? `for any ${backup.opening} custodians, but the cluster's custodian threshold is ${custodianThreshold}`
    : undefined;
}

/** Completes "the custodians", if a serving node has not approved them. */
export function unapprovedText(cluster: Pick<Cluster, "parties" | "rosters">): string | undefined {
  const nodes = cluster.parties.filter(({ name }) => hasMissedCustodians(cluster, name));
  if (nodes.length === 0) return undefined;
  return `changed while ${nodes.map(({ name }) => name).join(", ")} was retired. Such a node helps to generate no key with a backup, which can stop a rollover. Check the custodians, and repeat thsm cluster change --custodians`;
}

export const otherCustodiansRemedy =
  "Back it up again with thsm key redeal --custodians, as in docs/keys/backup.md, “Add or replace custodians”";

function isAccepted(custodian: Custodian, accepted: readonly string[]): boolean {
  const fingerprint = normalizeFingerprint(custodianFingerprint(custodian));
  return accepted
    .map(normalizeFingerprint)
    .some((one) => one.length >= leastDigits && fingerprint.startsWith(one));
}

function areSame(some: readonly Custodian[], others: readonly Custodian[]): boolean {
  return some.length === others.length && some.every((one) => isAmong(one, others));
}

function isAmong({ key }: Custodian, others: readonly Custodian[]): boolean {
  return others.some((one) => one.key === key);
}
