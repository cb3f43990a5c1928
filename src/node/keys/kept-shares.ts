/** @module The shares on this disk that do not sign, and that the node has not erased yet. The list is only in memory. */
import type { KeptShare } from "../../identity/approvals/requests.js";
import type { StoredShare } from "../vault/index.js";
import type { PendingErasure } from "./erasure-rule.js";
import type { KeyEntry } from "./key-directory.js";

/** A kept share that THSM_KEY does not account for. */
export type DisputedShare = Pick<KeptShare, "key" | "dealing" | "cause">;

interface Tally {
  /** The number of kept shares for each cause. */
  readonly counts: ReadonlyMap<string, number>;
  readonly disputed: readonly DisputedShare[];
}

export class KeptShares {
  readonly #pending = new Map<KeyEntry, PendingErasure>();
  #unrecorded: readonly StoredShare[] = [];
  #revision = 0;
  #tally: Tally | undefined;

  /** The shares that wait for the end of their delay, or for the administrator. */
  get pending(): ReadonlyMap<KeyEntry, PendingErasure> {
    return this.#pending;
  }

  /** The share files that belong to no dealing on THSM_KEY. */
  get unrecorded(): readonly StoredShare[] {
    return this.#unrecorded;
  }

  /** A number that increases with every change of the list. */
  get revision(): number {
    return this.#revision;
  }

  get isEmpty(): boolean {
    return this.#pending.size + this.#unrecorded.length === 0;
  }

  /** A summary for metrics and status. It is computed once for each revision. */
  get tally(): Tally {
    this.#tally ??= this.#count();
    return this.#tally;
  }

  setPending(entry: KeyEntry, erasure: PendingErasure): void {
    this.#pending.set(entry, erasure);
    this.#noteChange();
  }

  removePending(entry: KeyEntry): void {
    if (this.#pending.delete(entry)) this.#noteChange();
  }

  setUnrecorded(shares: readonly StoredShare[]): void {
    this.#unrecorded = shares;
    this.#noteChange();
  }

  #noteChange(): void {
    this.#revision++;
    this.#tally = undefined;
  }

  #count(): Tally {
    const counts = new Map([
      ["destroyed", 0],
      ["unrecorded", this.#unrecorded.length],
    ]);
    const disputed: DisputedShare[] = [];
    for (const { key, proposal = "" } of this.#unrecorded)
      disputed.push({ key, dealing: proposal, cause: "unrecorded" });
    for (const [{ life, hash }, { cause }] of this.#pending) {
      counts.set(cause, (counts.get(cause) ?? 0) + 1);
      if (cause === "contradicted")
        disputed.push({ key: life.summary.keyId, dealing: hash, cause });
    }
    return { counts, disputed };
  }
}
