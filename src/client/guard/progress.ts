/** @module What a statement still needs, according to the key's record. Pure. */
import { formatBackup, formatStatement } from "../../keys/ceremony/statement-text.js";
import type { GuardStatement } from "../../keys/ceremony/statement.js";
import type { Cluster } from "../../identity/cluster.js";
import { holderNames } from "../../keys/dealing.js";
import {
  guardGaps,
  nodesHonouring,
  requiresGuard,
  sharingNodes,
  statementWith,
  vetoOf,
} from "../../keys/guard-record.js";
import { findConfirmers, holdersOf } from "../../keys/guard-terms.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { StatementInfo, StatementProgress } from "../api.js";

type Step = Pick<StatementProgress, "awaits" | "nodes">;

export function statementsOf(cluster: Cluster, record: KeyRecord): StatementInfo[] {
  return record.statements.map(({ id, statement, state, client, time, approvedBy }) =>
    Object.assign(progressOf(cluster, record, id), {
      label: record.label,
      text: formatStatement(statement),
      statement,
      state,
      client,
      time,
      approvedBy,
    }),
  );
}

export function progressOf(cluster: Cluster, record: KeyRecord, id: string): StatementProgress {
  const { vetoedBy = [] } = vetoOf(record, id) ?? {};
  return { id, keyId: record.keyId, vetoedBy, ...(nextStep(cluster, record, id) ?? { nodes: [] }) };
}

function nextStep(cluster: Cluster, record: KeyRecord, id: string): Step | undefined {
  const { unbound = [], withOpenShare = [] } = guardGaps(record, cluster) ?? {};
  const veto = vetoOf(record, id);
  if (veto?.hash !== undefined) {
    const nodes = nodesHonouring(record, cluster, veto);
    return awaiting("receipts", nodes) ?? awaiting("erasure", withOpenShare);
  }
  const { statement, state, confirmed = [] } = statementWith(record, id) ?? {};
  if (statement?.action !== "guard") return undefined;
  const holders = findConfirmers(record, statement).nodes.filter(
    (node) => statement.move?.lost.includes(node) !== true,
  );
  if (state === "pending")
    return { awaits: "confirmations", nodes: holders.filter((node) => !confirmed.includes(node)) };
  if (state !== "in-force") return undefined;
  // A holder deals only under a guard that it has stored.
  return (
    awaiting(
      "receipts",
      unbound.filter((node) => holders.includes(node)),
    ) ??
    dealingStep(cluster, record, statement) ??
    awaiting("receipts", unbound) ??
    awaiting("erasure", withOpenShare)
  );
}

function dealingStep(cluster: Cluster, record: KeyRecord, guard: GuardStatement): Step | undefined {
  const { dealing } = record;
  const nodes = guard.nodes.map(({ name }) => name);
  const backups = new Set(holdersOf(cluster, record).backups.map(formatBackup));
  if (guard.backups.some((one) => !backups.has(formatBackup(one))))
    return { awaits: "backup", nodes };
  // This includes a node that missed the key's generation, which no refresh gives a share.
  const isThere =
    guard.move?.repair?.epoch !== dealing.epoch &&
    !sharingNodes(record).some((node) => guard.move?.lost.includes(node)) &&
    guard.threshold === dealing.threshold &&
    dealing.parties.length === nodes.length &&
    nodes.every((node) => holderNames(dealing).includes(node));
  if (!isThere) return { awaits: "move", nodes };
  return requiresGuard(dealing) ? undefined : { awaits: "refresh", nodes };
}

function awaiting(awaits: Required<Step>["awaits"], nodes: readonly string[]): Step | undefined {
  return nodes.length === 0 ? undefined : { awaits, nodes };
}
