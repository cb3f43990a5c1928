/** @module What a statement still needs, according to the key's record. Pure. */
import { backupLine, formatStatement } from "../../ceremony/statement-text.js";
import type { GuardStatement } from "../../ceremony/statement.js";
import { holderNames } from "../../keys/dealing.js";
import { guardGaps, requiresGuard, statementWith, vetoOf } from "../../keys/guard-record.js";
import { holdersOf } from "../../keys/guard-terms.js";
import type { KeyRecord, Members } from "../../keys/key-record.js";
import type { StatementInfo, StatementProgress } from "../api.js";

type Step = Pick<StatementProgress, "awaits" | "nodes">;

export function statementsOf(members: Members, record: KeyRecord): StatementInfo[] {
  return record.statements.map(({ id, statement, state, client, time, approvedBy }) =>
    Object.assign(progressOf(members, record, id), {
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

export function progressOf(members: Members, record: KeyRecord, id: string): StatementProgress {
  const { vetoedBy = [] } = vetoOf(record, id) ?? {};
  return { id, keyId: record.keyId, vetoedBy, ...(nextStep(members, record, id) ?? { nodes: [] }) };
}

function nextStep(members: Members, record: KeyRecord, id: string): Step | undefined {
  const { unbound = [], withOpenShare = [], unclosed = [] } = guardGaps(record) ?? {};
  if (vetoOf(record, id)?.hash !== undefined) {
    const { nodes = [] } = unclosed.find((one) => one.id === id) ?? {};
    return awaiting("receipts", nodes) ?? awaiting("erasure", withOpenShare);
  }
  const { statement, state, confirmed = [] } = statementWith(record, id) ?? {};
  if (statement?.action !== "guard") return undefined;
  const holders = holderNames(record.dealing).filter(
    (node) => statement.move?.lost.includes(node) !== true,
  );
  if (state === "pending")
    return { awaits: "confirmations", nodes: holders.filter((node) => !confirmed.includes(node)) };
  if (state !== "in-force") return undefined;
  // A holder deals only under a guard that it has stored. Other nodes store it with their shares.
  return (
    awaiting(
      "receipts",
      unbound.filter((node) => holders.includes(node)),
    ) ??
    dealingStep(members, record, statement) ??
    awaiting("receipts", unbound) ??
    awaiting("erasure", withOpenShare)
  );
}

function dealingStep(members: Members, record: KeyRecord, guard: GuardStatement): Step | undefined {
  const { dealing } = record;
  const nodes = guard.nodes.map(({ name }) => name);
  const backups = new Set(holdersOf(members, record).backups.map(backupLine));
  if (guard.backups.some((one) => !backups.has(backupLine(one))))
    return { awaits: "backup", nodes };
  // This includes a node that missed the key's generation, which no refresh gives a share.
  const isThere =
    guard.threshold === dealing.threshold &&
    dealing.parties.length === nodes.length &&
    nodes.every((node) => holderNames(dealing).includes(node));
  if (!isThere) return { awaits: "move", nodes };
  return requiresGuard(dealing) ? undefined : { awaits: "refresh", nodes };
}

function awaiting(awaits: Required<Step>["awaits"], nodes: readonly string[]): Step | undefined {
  return nodes.length === 0 ? undefined : { awaits, nodes };
}
