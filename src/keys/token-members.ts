/**
 * @module Which clients belonged to a token at each position of THSM_KEY. Every node announces the tokens of its
 * cluster.toml there, so a later edit of that file changes the meaning of no earlier decision.
 */
import type { Membership } from "../identity/membership.js";
import type { NodeSettings } from "../streams/wire/erasures.js";
import { conflict, type KeyRefusal } from "./refusal.js";
import type { PartiesAndThreshold } from "./key-record.js";

interface Announcement {
  /** The position from which it votes. */
  readonly position: number;
  readonly storedAt: number;
  readonly n: number;
}

/**
 * A compromised node can announce without end, and every reader keeps what it accepts. An honest node announces only when
 * the tokens or the deletion delay in its configuration change.
 */
const maxAnnouncements = 2000;
/** Counts each client that joins or leaves a token. */
const maxChanges = 50_000;

/** All announcements of one node, stored as differences. The fields are public, so that a snapshot includes them. */
class NodeAnnouncements {
  /** The oldest first. */
  readonly all: Announcement[] = [];
  newest: NodeSettings | undefined;
  /** `token/client` → the indices of the announcements that add and remove it, in turn. */
  readonly changes: Map<string, number[]> = new Map<string, number[]>();
  changeCount = 0;

  /** Returns false if the announcement exceeds a limit. */
  add(settings: NodeSettings, storedAt: number): boolean {
    const index = this.all.length;
    if (index >= maxAnnouncements) return false;
    const changed = new Set(this.newest?.members);
    for (const member of new Set(settings.members))
      if (!changed.delete(member)) changed.add(member);
    if (this.changeCount + changed.size > maxChanges) return false;
    for (const member of changed)
      this.changes.set(member, [...(this.changes.get(member) ?? []), index]);
    this.changeCount += changed.size;
    // A node's first announcement also covers the history from before its upgrade.
    this.all.push({ storedAt, position: index === 0 ? 0 : storedAt, n: settings.n });
    this.newest = settings;
    return true;
  }

  lists(member: string, index: number): boolean {
    return (this.changes.get(member)?.findLastIndex((one) => one <= index) ?? -1) % 2 === 0;
  }
}

/** The token members in the format of `NodeSettings.members`. */
export function listTokenMembers({ tokens }: Pick<Membership, "tokens">): string[] {
  const all = tokens.flatMap(({ name, clients }) => clients.map((client) => `${name}/${client}`));
  return [...new Set(all)].toSorted();
}

export type AnnouncementsState = ReadonlyMap<string, object>;

export class TokenMembers {
  readonly #cluster: Membership;
  readonly #announcements = new Map<string, NodeAnnouncements>();

  constructor(cluster: Membership) {
    this.#cluster = cluster;
  }

  snapshot(): AnnouncementsState {
    return this.#announcements;
  }

  restore(state: AnnouncementsState): void {
    for (const [node, fields] of state) {
      this.#announcements.set(node, Object.assign(new NodeAnnouncements(), fields));
    }
  }

  /** A node's newest settings. Undefined for a node of a release up to 0.2.0. */
  settingsOf(node: string): NodeSettings | undefined {
    return this.#announcements.get(node)?.newest;
  }

  add(settings: NodeSettings, position: number): KeyRefusal | undefined {
    const { node, n } = settings;
    // Anyone can store an old announcement again.
    if (n <= (this.settingsOf(node)?.n ?? -1)) return undefined;
    const own = this.#announcements.getOrInsertComputed(node, () => new NodeAnnouncements());
    if (own.add(settings, position)) return undefined;
    return conflict(
      `${node} has exceeded the limit of ${maxAnnouncements} announcements or ${maxChanges} changes of token membership; replace the node`,
    );
  }

  /** Whether k nodes had announced their tokens at that position. Before that, the vote is partly a guess. */
  isKnown({ parties, threshold }: PartiesAndThreshold, position: number): boolean {
    const firsts = parties.map(
      (node) => this.#announcements.get(node)?.all[0]?.storedAt ?? Infinity,
    );
    return firsts.filter((at) => at < position).length >= threshold;
  }

  /**
   * Whether message `n` of the node's chain was allowed to answer this client: the node listed the client
   * then, and k nodes did at some time.
   */
  wasServedRightly(
    client: string,
    token: string,
    electorate: PartiesAndThreshold,
    node: string,
    n: number,
  ): boolean {
    const own = this.#announcements.get(node);
    const last = Math.max(0, own?.all.findLastIndex((one) => one.n < n) ?? 0);
    if (own?.lists(`${token}/${client}`, last) !== true) return false;
    return [...this.#announcements.values()]
      .flatMap(({ all }) => all)
      .some(({ position }) => this.includes(client, token, electorate, position));
  }

  /**
   * The newest votes count first, and the side that reaches the threshold wins. So fewer than k nodes can neither admit
   * nor keep a client, and the old vote of a dead node blocks nothing. For a node that has announced nothing, the
   * reader's cluster.toml votes.
   */
  includes(
    client: string,
    token: string,
    electorate: PartiesAndThreshold,
    position: number,
  ): boolean {
    const votes = electorate.parties.map((node) => {
      const own = this.#announcements.get(node);
      const last = own?.all.findLastIndex((one) => one.position <= position) ?? -1;
      const isFor = own?.lists(`${token}/${client}`, last) ?? this.#cluster.mayUse(client, token);
      return { at: own?.all[last]?.position ?? -1, isFor };
    });
    let yes = 0;
    let no = 0;
    for (const { isFor } of votes.toSorted((one, other) => other.at - one.at)) {
      if (isFor) yes++;
      else no++;
      if (Math.max(yes, no) === electorate.threshold) return isFor;
    }
    return false;
  }
}
