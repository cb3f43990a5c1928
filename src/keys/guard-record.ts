/** @module Queries on a key's guard and statements. `guard.ts` has the rules that change them. */
import { nodesWithShare, type DealingRecord } from "./dealing.js";
import { dealingsOf, type KeyRecord } from "./key-record.js";
import type { GuardRecord, SignRecord, StatementRecord, VetoRecord } from "./statement-record.js";

/** Releases without guards neither use nor erase a share of such a dealing. */
export function requiresGuard({ requires }: Pick<DealingRecord, "requires">): boolean {
  return requires.includes("guard");
}

/** Whether the key signs only what approvers have approved. Without a guard in force, it is locked. */
export function needsGuard({
  dealing,
  wasGuarded,
}: Pick<KeyRecord, "dealing" | "wasGuarded">): boolean {
  return wasGuarded || requiresGuard(dealing);
}

export function guardsOf({ statements }: KeyRecord): GuardRecord[] {
  return statements.filter((one): one is GuardRecord => one.statement.action === "guard");
}

export function guardInForce(record: KeyRecord): GuardRecord | undefined {
  return guardsOf(record).find(({ state }) => state === "in-force");
}

export function signStatementsOf({ statements }: KeyRecord): SignRecord[] {
  return statements.filter((one): one is SignRecord => one.statement.action === "sign");
}

export function statementWith({ statements }: KeyRecord, id: string): StatementRecord | undefined {
  return statements.find((one) => one.id === id);
}

export function vetoOf({ vetoes }: KeyRecord, id: string): VetoRecord | undefined {
  return vetoes.find((one) => one.id === id);
}

/** The nodes that may store a share, unless they are lost. An abandoned dealing counts, because NATS may have shown it as active. */
export function sharingNodes(
  record: KeyRecord,
  isCounted: (dealing: DealingRecord) => boolean = () => true,
): string[] {
  const dealings = dealingsOf(record).filter(isCounted);
  return [...new Set(dealings.flatMap(nodesWithShare))];
}

/** The nodes whose receipts make a guard or a veto complete. */
export function guardedNodes(record: KeyRecord): string[] {
  const { nodes = [], move } = guardInForce(record)?.statement ?? {};
  const holders = sharingNodes(record).filter((node) => move?.lost.includes(node) !== true);
  return [...new Set([...nodes.map(({ name }) => name), ...holders])];
}

/** Why the guard in force is not yet complete. It is complete if all lists are empty. */
export interface GuardGaps {
  /** Nodes that have not stored the guard. A node that the key moves to stores it with its share. */
  readonly unbound: readonly string[];
  /** Nodes with a share from before the guard, with which an earlier release would sign. A refresh replaces it. */
  readonly withOpenShare: readonly string[];
  /** Vetoed statements, each with the nodes that have not stored the veto. */
  readonly unclosed: readonly { readonly id: string; readonly nodes: readonly string[] }[];
}

/** Undefined for a key without a guard. */
export function guardGaps(record: KeyRecord): GuardGaps | undefined {
  const guard = guardInForce(record);
  if (guard === undefined) return undefined;
  const without = (receipts: readonly string[]): string[] =>
    guardedNodes(record).filter((node) => !receipts.includes(node));
  return {
    unbound: without(guard.bound),
    withOpenShare: sharingNodes(record, (one) => !requiresGuard(one)),
    unclosed: record.vetoes
      .filter((one) => one.guard === guard.id && one.hash !== undefined)
      .map(({ id, closed }) => ({ id, nodes: without(closed) }))
      .filter(({ nodes }) => nodes.length > 0),
  };
}
