/** @module All hash chains of an audit log, by owner. */
import type { StoredMessage } from "../../streams/wire/envelope.js";
import type { ChainLink, ChainOwner } from "./admit.js";
import type { ChainHead } from "./audit-items.js";
import { Chain } from "./chain.js";
import type { Reporter } from "./findings.js";

export class Chains {
  readonly #report: Reporter;
  readonly #chains = new Map<
    string,
    { readonly owner: ChainOwner; readonly chain: Chain; firstUnarchived: number }
  >();

  constructor(report: Reporter) {
    this.#report = report;
  }

  /** `isUnarchived`: the message is newer than all that may have been trimmed. @see Chain.add */
  add(
    link: ChainLink,
    message: StoredMessage,
    isUnarchived: boolean = false,
  ): ReturnType<Chain["add"]> {
    const { owner } = link;
    const known = this.#chains.getOrInsertComputed(owner.name, () => ({
      owner,
      chain: new Chain(owner, this.#report),
      firstUnarchived: Infinity,
    }));
    if (isUnarchived) known.firstUnarchived = Math.min(known.firstUnarchived, link.n);
    return known.chain.add(link, message);
  }

  /** Reports what is missing; returns where the nodes' chains end, by name. `earlier` is where an earlier audit left them. */
  finish(isTrimmed: boolean = false, earlier?: readonly ChainHead[]): ChainHead[] {
    const heads = [...(earlier ?? [])];
    for (const { owner, chain, firstUnarchived } of this.#chains.values()) {
      const node = "node" in owner.whose ? owner.whose.node : undefined;
      const head = earlier?.find((one) => one.node === node);
      const audited = node && earlier && (head?.n ?? 0) + 1;
      const end = chain.finish(audited || (isTrimmed ? firstUnarchived : 0), head);
      if (end !== undefined && node !== undefined) heads.push({ node, ...end });
    }
    return newestHeads(heads);
  }
}

/** One for each node, by name. */
export function newestHeads(heads: readonly ChainHead[]): ChainHead[] {
  const newest = new Map(
    heads.toSorted((one, other) => one.n - other.n).map((one) => [one.node, one]),
  );
  return [...newest.values()].toSorted((one, other) => (one.node < other.node ? -1 : 1));
}
