/** @module Writes the text of a key's next guard, for its approvers to sign. */
import { randomBytes } from "node:crypto";
import { formatStatement } from "../../keys/ceremony/statement-text.js";
import { guardDefaults, type GuardStatement } from "../../keys/ceremony/statement.js";
import { absolute } from "../../dns/names.js";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { guardInForce, guardsOf } from "../../keys/guard-record.js";
import { guardMismatch, holdersOf, kskOf, originOf } from "../../keys/guard-terms.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { repairedHolders } from "../../keys/redeal.js";
import { isAtRiskInResharing } from "../../keys/resharing.js";
import type { GuardTerms, MoveTerms } from "../api.js";
import { custodianSetOf } from "../changes/backup.js";
import { guardViolationOf, planRedeal, refuse, type RedealPlan } from "../redeal/plan.js";

/** @throws HsmError as `HsmClient.draftGuard` */
export function draftGuard(
  cluster: Cluster,
  record: KeyRecord,
  terms: GuardTerms,
  move?: RedealPlan,
): string {
  const isFirst = guardInForce(record) === undefined;
  if (isFirst) requireBackupIfAtRisk(record);
  // A restore ends the guard, whose terms are then still the best default.
  const before = (
    guardInForce(record) ?? guardsOf(record).findLast(({ state }) => state === "replaced")
  )?.statement;
  const { keyId, proposal } = record;
  const { limits } = proposal;
  const {
    zone: name = before?.zone ?? proposal.zone ?? limits?.zone,
    approvers = before?.approvers,
    quorum = before?.quorum,
  } = terms;
  if (name === undefined || approvers === undefined || quorum === undefined)
    refuse(record, "a first guard needs --zone, --approvers and --quorum");
  const zone = absolute(name, ".");
  const key = kskOf(proposal, zone, terms.algorithm ?? before?.key.algorithm ?? limits?.algorithm);
  if (key === undefined)
    refuse(record, "its type or policy does not allow this DNSSEC algorithm: check --algorithm");
  const lookAhead =
    terms.lookAhead ??
    before?.lookAhead ??
    Math.min(guardDefaults.lookAhead, limits?.maxValidity ?? Infinity);
  const guard: GuardStatement = {
    action: "guard",
    cluster: cluster.name,
    zone,
    keyId,
    key,
    guard: record.guardId,
    nonce: randomBytes(16).toString("hex"),
    authority: isFirst || terms.isRecovery === true ? "administrators" : "approvers",
    ...originOf(record),
    maxValidity:
      terms.maxValidity ?? before?.maxValidity ?? Math.min(guardDefaults.maxValidity, lookAhead),
    lookAhead,
    delay: terms.delay ?? before?.delay ?? guardDefaults.delay,
    quorum,
    approvers,
    ...holdersOf(cluster, record, move && { ...move, parties: move.nodes }),
    ...(move && { move: lossesOf(record, move) }),
  };
  const mismatch = guardMismatch(cluster, record, guard);
  if (mismatch !== undefined) refuse(record, `this guard does not fit: ${mismatch}`);
  return formatStatement(guard);
}

function lossesOf(present: KeyRecord, plan: RedealPlan): NonNullable<GuardStatement["move"]> {
  const { lost, survivors, holders, absent, record } = plan;
  const nodes = repairedHolders(record.dealing, absent);
  return {
    lost,
    survivors: record.dealing.hash === present.dealing.hash ? survivors : holders,
    ...(nodes.length > 0 && { repair: { nodes, epoch: record.dealing.epoch } }),
  };
}

/** @throws HsmError as `HsmClient.draftMove` */
export function draftMove(
  cluster: Cluster,
  record: KeyRecord,
  terms: MoveTerms,
): string | undefined {
  const custodians = terms.backup && custodianSetOf(terms.backup);
  const plan = planRedeal(cluster, record, terms, { ...terms, custodians });
  return (
    guardViolationOf(cluster, plan) && draftGuard(cluster, record, { keyId: record.keyId }, plan)
  );
}

/** A guard rules out a dealer, so this is the last chance for a backup that no node can spoil. */
export function requireBackupIfAtRisk(record: KeyRecord): void {
  if (!isAtRiskInResharing(record)) return;
  throw new HsmError(
    "ERR_REFUSED_BY_POLICY",
    "an imported RSA key needs a backup before its first guard, because a compromised node could make it unusable in a refresh:" +
      ` run thsm key redeal ${record.keyId} --dealer --custodians FILES --backup DIR`,
  );
}
