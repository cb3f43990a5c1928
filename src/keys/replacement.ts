/** @module The one resharing that needs no approval of its own: a key follows the replacements of nodes in the roster. */
import type { Cluster } from "../identity/cluster.js";
import type { Roster } from "../identity/roster.js";
import { dayMs } from "../util/durations.js";
import { neverHolders } from "./dealing.js";
import type { KeyRecord, RedealRequest } from "./key-record.js";
import { guardInForce, needsGuard } from "./guard-record.js";
import { repairedHolders } from "./redeal.js";
import { isAtRiskInResharing, usesResharing } from "./resharing.js";

/** Where a key's shares belong, and the rosters whose replacements lead there. */
export interface Succession {
  readonly nodes: readonly string[];
  readonly rosters: readonly Roster[];
}

/**
 * A successor must read all of THSM_KEY before it serves, so keys that are generated meanwhile lack its share. For a day,
 * the replacement covers those keys too. The day counts only in a process that saw the roster take effect, so that no
 * clock, file or replay can extend it.
 */
export class RecentReplacement {
  readonly close: () => void;
  #newest: { readonly roster: Roster; readonly untilMs: number } | undefined;

  /** `isNew` is false while NATS may be delivering a roster that this member has known before. */
  constructor(cluster: Pick<Cluster, "onRoster">, isNew: () => boolean = () => true) {
    this.close = cluster.onRoster((roster) => {
      if (roster.change?.replaces !== undefined && isNew())
        this.#newest = { roster, untilMs: performance.now() + dayMs };
    });
  }

  get roster(): Roster | undefined {
    const { roster, untilMs = 0 } = this.#newest ?? {};
    return performance.now() < untilMs ? roster : undefined;
  }
}

/**
 * Undefined if no party was replaced, or if a party is retired without a successor. With `recent`, a key without a guard
 * also counts if that roster's successor is a party that never had a share.
 */
export function successionOf(
  cluster: Cluster,
  record: KeyRecord,
  recent?: Roster,
): Succession | undefined {
  const { dealing } = record;
  const rosters: Roster[] = [];
  const successorOf = (node: string): string => {
    const next = cluster.find("node", node)?.replacedBy;
    const roster = next && cluster.rosters.findLast(({ change }) => change?.replaces === node);
    if (!next || !roster) return node;
    rosters.push(roster);
    return successorOf(next);
  };
  const nodes = dealing.parties.map(successorOf);
  if (recent !== undefined && rosters.length === 0 && !needsGuard(record)) {
    const { replacedBy = "" } = cluster.find("node", recent.change?.replaces ?? "") ?? {};
    if (neverHolders(dealing).includes(replacedBy)) rosters.push(recent);
  }
  const isServing = nodes.every((node) => cluster.find("node", node)?.retired === false);
  return rosters.length > 0 && isServing && new Set(nodes).size === nodes.length
    ? { nodes, rosters }
    : undefined;
}

/** Whether the request only applies replacements whose rosters are among the `approved` hashes. */
export function isApprovedReplacement(
  cluster: Cluster,
  record: KeyRecord,
  request: RedealRequest,
  approved: ReadonlySet<string>,
  recent?: Roster,
): boolean {
  if (request.type !== "reshare-proposed") return false;
  const succession = successionOf(cluster, record, recent);
  return (
    succession !== undefined &&
    succession.rosters.every(({ hash }) => approved.has(hash)) &&
    request.proposal === record.dealing.hash &&
    request.parties.toSorted().join() === succession.nodes.toSorted().join() &&
    request.threshold === record.dealing.threshold &&
    repairedHolders(record.dealing, request.absent).length === 0 &&
    !hasSeveralNewcomers(cluster, record) &&
    request.custodians === undefined &&
    request.clients === undefined
  );
}

/**
 * A party without a share proves only its identity, as does a successor, and two shares can determine a key. Successors
 * alone do not count, because the administrators have approved each by its code.
 */
function hasSeveralNewcomers(cluster: Cluster, { dealing }: KeyRecord): boolean {
  const isServing = (node: string): boolean => cluster.find("node", node)?.retired === false;
  const absent = neverHolders(dealing).filter(isServing).length;
  const successors = dealing.parties.filter((node) => !isServing(node)).length;
  return absent > 0 && absent + successors > 1;
}

/** Why a daemon leaves this key to a person. Undefined if it reshares the key by itself. */
export function whyNotAutomatic(cluster: Cluster, record: KeyRecord): string | undefined {
  if (!usesResharing(cluster, record)) return "it needs a dealer";
  if (guardInForce(record) !== undefined) return "its approvers must approve the move";
  if (hasSeveralNewcomers(cluster, record)) return "several nodes would get their first share";
  return isAtRiskInResharing(record) ? "it is an imported RSA key without a backup" : undefined;
}
