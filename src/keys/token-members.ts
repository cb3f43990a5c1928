/**
 * @module Which clients belonged to a token at each position of THSM_KEY. Every node announces the tokens of its
 * cluster.toml there, so a later edit of that file changes the meaning of no earlier decision.
 */
import type { Cluster } from "../identity/cluster.js";
import type { NodeSettings } from "../streams/erasures.js";
import type { DealingRecord } from "./dealing.js";

interface Announcement {
  /** From where on it votes. */
  readonly position: number;
  readonly storedAt: number;
  readonly settings: NodeSettings;
  readonly members: ReadonlySet<string>;
}

/** The nodes that hold a key decide who may decide about it. */
export type Electorate = Pick<DealingRecord, "parties" | "threshold">;

/** As `NodeSettings.members` has them. */
export function membersOf({ tokens }: Pick<Cluster, "tokens">): string[] {
  const all = tokens.flatMap(({ name, clients }) => clients.map((client) => `${name}/${client}`));
  return [...new Set(all)].toSorted();
}

export class TokenMembers {
  readonly #cluster: Cluster;
  /** By node, the oldest first. */
  readonly #announcements = new Map<string, Announcement[]>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** A node's newest settings. Undefined for a node of a release up to 0.2.0. */
  settingsOf(node: string): NodeSettings | undefined {
    return this.#announcements.get(node)?.at(-1)?.settings;
  }

  add(settings: NodeSettings, position: number): void {
    const { node, n, members } = settings;
    // Anyone can store an old announcement again.
    if (n <= (this.settingsOf(node)?.n ?? -1)) return;
    const all = this.#announcements.get(node) ?? [];
    // A node's first announcement also covers the history from before its upgrade.
    all.push({
      storedAt: position,
      position: all.length === 0 ? 0 : position,
      settings,
      members: new Set(members),
    });
    this.#announcements.set(node, all);
  }

  /** Whether k nodes had announced their tokens at that position. Before that, the vote is partly a guess. */
  isKnown({ parties, threshold }: Electorate, position: number): boolean {
    const firsts = parties.map((node) => this.#announcements.get(node)?.[0]?.storedAt ?? Infinity);
    return firsts.filter((at) => at < position).length >= threshold;
  }

  /** Whether a node served this client rightly with message `n` of its chain: it listed the client then, as k nodes once did. */
  wasServedRightly(
    client: string,
    token: string,
    electorate: Electorate,
    node: string,
    n: number,
  ): boolean {
    const own = this.#announcements.get(node) ?? [];
    const last = own.findLast(({ settings }) => settings.n < n) ?? own[0];
    if (last?.members.has(`${token}/${client}`) !== true) return false;
    return [...this.#announcements.values()]
      .flat()
      .some(({ position }) => this.includes(client, token, electorate, position));
  }

  /**
   * The newest votes count first, and the side that reaches the threshold wins. So fewer than k nodes can neither admit
   * nor keep a client, and the old vote of a dead node blocks nothing. For a node that has announced nothing, the
   * reader's cluster.toml votes.
   */
  includes(client: string, token: string, electorate: Electorate, position: number): boolean {
    const votes = electorate.parties.map((node) => {
      const last = this.#announcements.get(node)?.findLast((one) => one.position <= position);
      const isListed = last?.members.has(`${token}/${client}`);
      return { at: last?.position ?? -1, isFor: isListed ?? this.#cluster.mayUse(client, token) };
    });
    let [yes, no] = [0, 0];
    for (const { isFor } of votes.toSorted((one, other) => other.at - one.at)) {
      if (isFor) yes++;
      else no++;
      if (Math.max(yes, no) === electorate.threshold) return isFor;
    }
    return false;
  }
}
