/**
 * @module Chooses the nodes for the next attempt. A culprit is asked only if the other nodes cannot form a
 * quorum. Nodes that refused, sent an invalid share or are down do not count for that, but late nodes do.
 */
import { maxQuorumsTried, subsets } from "../../scheme/index.js";
import { findCover, type Dispute } from "./disputes.js";

export interface Choice {
  /** Nodes that may be asked, best first. */
  readonly open: readonly string[];
  /** How many more nodes to ask now. Late nodes are not expected to answer. */
  readonly wanted: number;
  /** How many shares are missing for a quorum. */
  readonly missing: number;
  /** How many of the nodes already asked may still send a share. */
  readonly pending: number;
  readonly isCulprit: (node: string) => boolean;
}

export function selectNodes({ open, wanted, missing, pending, isCulprit }: Choice): string[] {
  const trusted = open.filter((node) => !isCulprit(node)).slice(0, wanted);
  const short = Math.min(wanted, missing - pending) - trusted.length;
  return [...trusted, ...open.filter(isCulprit).slice(0, Math.max(0, short))];
}

export interface QuorumChoice {
  /** Nodes that may be asked, best first. */
  readonly open: readonly string[];
  /** Live nodes that may still be waiting for a peer in an earlier attempt. If they are honest, they will be open soon. */
  readonly busy: readonly string[];
  readonly threshold: number;
  /** The nodes of each earlier attempt. */
  readonly tried: readonly (readonly string[])[];
  /** The disputes of this run, and those that the client has seen lately in any run. */
  readonly disputes: readonly Dispute[];
  readonly recent: readonly Dispute[];
  readonly isCulprit: (node: string) => boolean;
  readonly isAlive: (node: string) => boolean;
  /** Whether the node is alive, not avoided, and not in backoff. */
  readonly isReady: (node: string) => boolean;
  /**
   * Whether any `threshold` answers combine. If so, all nodes are asked after a failure, to identify its cause.
   */
  readonly anyQuorum: boolean;
}

/** How often the same set of nodes is tried, since a failure may be transient. */
const maxTries = 3;

/**
 * Chooses a whole quorum, for keys whose attempts cannot be combined. It includes culprits only if necessary.
 * Returns no nodes if the run should wait, or if every quorum has been tried often enough. The members of a
 * dispute are not asked together while another quorum exists. This bounds the attempts that f hostile nodes can
 * waste at f·(n−k+1): each failure excludes a hostile node or puts it in a new dispute, and a node that is in
 * dispute with n−k+1 others fits in no quorum. ROAST (Ruffing et al., CCS 2022) wastes only f, because its
 * coordinator relays the commitments and so sees who withholds them. Here the nodes exchange them directly.
 */
export function anotherQuorum(start: QuorumChoice): readonly string[] {
  const { open, busy, threshold, tried, disputes, recent, isCulprit, isAlive, isReady } = start;
  const isTrusted = (node: string): boolean => !isCulprit(node);
  const trusted = open.filter(isTrusted);
  const tries = new Map<string, number>();
  for (const nodes of tried) {
    const name = nodes.toSorted().join();
    tries.set(name, (tries.get(name) ?? 0) + 1);
  }
  const triesOf = (nodes: readonly string[]): number => tries.get(nodes.toSorted().join()) ?? 0;
  const isEscalation = start.anyQuorum && tried.length > 0 && trusted.length > threshold;
  if (isEscalation && triesOf(trusted) < maxTries) return trusted;

  const needsCulprits = trusted.length + busy.filter(isTrusted).length < threshold;
  const [now, awaited] = needsCulprits ? [open, busy] : [trusted, busy.filter(isTrusted)];
  const alive = now.filter(isAlive);
  const undisputed =
    undisputedQuorum(alive.filter(isReady), threshold, [...disputes, ...recent]) ??
    undisputedQuorum(alive, threshold, disputes);
  if (undisputed !== undefined && triesOf(undisputed) < maxTries) return undisputed;
  // Otherwise hostile nodes could keep some honest node busy at all times.
  const isWorthWaiting =
    awaited.length > 0 &&
    undisputedQuorum([...alive, ...awaited], threshold, disputes) !== undefined;
  if (isWorthWaiting) return [];
  // A culprit may be an honest node that a dishonest dealer has framed, and the only way around a node that spoils every round.
  const next = leastTried(now, threshold, triesOf);
  return next.length > 0 ? next : leastTried(open, threshold, triesOf);
}

/** The best `threshold` nodes that do not include all members of any dispute. */
function undisputedQuorum(
  ranked: readonly string[],
  threshold: number,
  disputes: readonly Dispute[],
): string[] | undefined {
  if (ranked.length < threshold) return undefined;
  const worstFirst = disputes
    .filter((nodes) => nodes.every((node) => ranked.includes(node)))
    .map((nodes) => nodes.toSorted((a, b) => ranked.indexOf(b) - ranked.indexOf(a)));
  const omitted = findCover(worstFirst, ranked.length - threshold);
  return omitted && ranked.filter((node) => !omitted.includes(node)).slice(0, threshold);
}

function leastTried(
  ranked: readonly string[],
  threshold: number,
  triesOf: (nodes: readonly string[]) => number,
): readonly string[] {
  let best: { readonly quorum: readonly string[]; readonly count: number } | undefined;
  let left = maxQuorumsTried;
  for (const quorum of subsets(ranked, threshold)) {
    const count = triesOf(quorum);
    if (count === 0) return quorum;
    if (count < (best?.count ?? maxTries)) best = { quorum, count };
    if (--left === 0) break;
  }
  return best?.quorum ?? [];
}
