/** @module Queries on a key's guard and statements. `guard.ts` has the rules that change them. */
import type { Cluster } from "../identity/cluster.js";
import { nodesWithShare, type DealingRecord } from "./dealing.js";
import { possiblyApprovingGuards } from "./guard-succession.js";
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

export function wasInForce({ state }: GuardRecord): boolean {
  return state === "in-force" || state === "replaced";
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

/**
 * The nodes whose receipts make a guard or a veto complete. Every node in service is among them, because NATS may have
 * completed a move for its new nodes, and shown everyone else that it failed.
 */
function guardedNodes(record: KeyRecord, { parties }: Pick<Cluster, "parties">): string[] {
  const { nodes = [], move } = guardInForce(record)?.statement ?? {};
  const all = new Set([...sharingNodes(record), ...[...nodes, ...parties].map(({ name }) => name)]);
  return [...all].filter((node) => move?.lost.includes(node) !== true);
}

/** The nodes that may still act on a statement: they have stored neither its veto nor a guard that ends it. */
export function nodesHonouring(
  record: KeyRecord,
  cluster: Pick<Cluster, "parties">,
  { guard, closed }: Pick<VetoRecord, "guard" | "closed">,
): string[] {
  const guards = guardsOf(record);
  const later = guards
    .slice(guards.findIndex(({ id }) => id === guard) + 1)
    .filter(({ id }) => !possiblyApprovingGuards(record, id).includes(guard));
  const done = new Set([...closed, ...later.flatMap(({ bound }) => bound)]);
  return guardedNodes(record, cluster).filter((node) => !done.has(node));
}

/** Why the guard in force is not yet complete. It is complete if all lists are empty. */
interface GuardGaps {
  /** Nodes that have neither stored the guard, nor reported that they have no share. */
  readonly unbound: readonly string[];
  /** Nodes with a share from before the guard, with which an earlier release would sign. A refresh replaces it. */
  readonly withOpenShare: readonly string[];
  /** Vetoed statements, each with the nodes that have not stored the veto. */
  readonly unclosed: readonly { readonly id: string; readonly nodes: readonly string[] }[];
}

/** The nodes on which the guard is not yet effective. Undefined for a key without a guard. */
export function guardGaps(
  record: KeyRecord,
  cluster: Pick<Cluster, "parties">,
): GuardGaps | undefined {
  const guard = guardInForce(record);
  if (guard === undefined) return undefined;
  return {
    unbound: guardedNodes(record, cluster).filter((node) => !guard.bound.includes(node)),
    withOpenShare: sharingNodes(record, (one) => !requiresGuard(one)),
    unclosed: record.vetoes
      .filter((one) => one.hash !== undefined)
      .map((one) => ({ id: one.id, nodes: nodesHonouring(record, cluster, one) }))
      .filter(({ nodes }) => nodes.length > 0),
  };
}
