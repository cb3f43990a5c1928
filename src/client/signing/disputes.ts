/**
 * @module Tracks failures that prove nothing. If a node reports that a peer sent it no message, either may be
 * at fault, so the client records the pair and treats both alike.
 */

/** Nodes of which at least one is at fault. */
export type Dispute = readonly string[];

/** A node to report, and the other members of its dispute if one of them may be at fault instead. */
export interface Reported {
  readonly node: string;
  readonly others: readonly string[];
}

/** A run that made its signatures. */
export interface SignedRun {
  /** Strikes are counted per scheme: a node may sign with RSA keys and spoil every round. */
  readonly scheme: string;
  readonly quorum: readonly string[];
  readonly disputes: readonly Dispute[];
  /** How many faulty nodes the key tolerates. */
  readonly tolerated: number;
}

interface Streak {
  readonly scheme: string;
  readonly nodes: Dispute;
  readonly strikes: number;
  /** Time of the last strike. */
  readonly atMs: number;
  readonly reported: readonly Reported[];
}

/** How long a dispute affects the choice of nodes. A dispute gets at most one strike in this time. */
const recentMs = 30_000;
/** Three strikes span a minute, which is longer than a restart or the election of a NATS leader. */
const strikesToReport = 3;
const streakMs = 3_600_000;
/** Enough for an exhaustive search among pairs in the largest cluster. */
const maxSearchSteps = 2 ** 16;

export class Disputes {
  readonly #now: () => number;
  readonly #recent = new Map<string, { readonly nodes: Dispute; readonly atMs: number }>();
  readonly #streaks = new Map<string, Streak>();

  constructor(now: () => number) {
    this.#now = now;
  }

  /** The disputes of the last 30 s. */
  get recent(): Dispute[] {
    this.#prune(this.#recent, recentMs);
    return [...this.#recent.values()].map(({ nodes }) => nodes);
  }

  add(nodes: Dispute): void {
    this.#recent.set(nameOf(nodes), { nodes, atMs: this.#now() });
  }

  /**
   * Gives each dispute of the run a strike, and clears the disputes whose members have now signed together. Returns the
   * nodes to report. Failed runs do not count, because the request or the broker may have been the cause.
   */
  settle({ scheme, quorum, disputes, tolerated }: SignedRun): Reported[] {
    this.#prune(this.#streaks, streakMs);
    const cleared = quorum.filter((node) => !disputes.some((nodes) => nodes.includes(node)));
    for (const [name, one] of this.#streaks) {
      if (one.scheme === scheme && one.nodes.every((node) => cleared.includes(node))) {
        this.#streaks.delete(name);
      }
    }
    const atMs = this.#now();
    const struck = disputes.flatMap((nodes) => {
      const name = `${scheme} ${nameOf(nodes)}`;
      const known = this.#streaks.get(name);
      if (known !== undefined && atMs - known.atMs < recentMs) return [];
      const streak = { scheme, nodes, strikes: (known?.strikes ?? 0) + 1, atMs, reported: [] };
      this.#streaks.set(name, streak);
      return [[name, streak] as const];
    });
    return struck.flatMap(([name, streak]) => {
      if (streak.strikes < strikesToReport) return [];
      const reported = this.#whomToReport(streak, tolerated);
      this.#streaks.set(name, { ...streak, reported });
      return reported;
    });
  }

  /** Whether the node was reported for a dispute that has not been cleared since. */
  isReported(node: string): boolean {
    this.#prune(this.#streaks, streakMs);
    return [...this.#streaks.values()].some(({ reported }) =>
      reported.some((one) => one.node === node),
    );
  }

  /** A node is reported alone if it could be innocent only with more faulty nodes than the key tolerates. */
  #whomToReport({ scheme, nodes }: Streak, tolerated: number): Reported[] {
    const all = [...this.#streaks.values()].flatMap((one) =>
      one.scheme === scheme ? [one.nodes] : [],
    );
    const faulty = nodes.filter((node) => {
      const opponents = all.flatMap((one) => (one.includes(node) ? [without(one, node)] : []));
      return findCover(opponents, tolerated) === undefined;
    });
    return faulty.length > 0
      ? faulty.map((node) => ({ node, others: [] }))
      : nodes.map((node) => ({ node, others: without(nodes, node) }));
  }

  #prune(entries: Map<string, { readonly atMs: number }>, ageMs: number): void {
    for (const [name, { atMs }] of entries) if (this.#now() - atMs >= ageMs) entries.delete(name);
  }
}

/**
 * At most `most` nodes that include a member of every dispute, or undefined if there are none. The search tries the
 * members of a dispute in their order.
 */
export function findCover(disputes: readonly Dispute[], most: number): string[] | undefined {
  let steps = maxSearchSteps;
  const search = (left: readonly Dispute[], budget: number): string[] | undefined => {
    const [first] = left;
    if (first === undefined) return [];
    if (budget <= 0 || steps-- <= 0) return undefined;
    for (const node of first) {
      const uncovered = left.filter((one) => !one.includes(node));
      const rest = search(uncovered, budget - 1);
      if (rest !== undefined) return [node, ...rest];
    }
    return undefined;
  };
  const smallestFirst = disputes.toSorted((a, b) => a.length - b.length);
  return search(smallestFirst, most);
}

function without(nodes: Dispute, node: string): string[] {
  return nodes.filter((one) => one !== node);
}

function nameOf(nodes: Dispute): string {
  return nodes.toSorted().join();
}
