/** @module Limits the new keys of each token, so that no client can fill a node's disk or memory. */
import { HsmError } from "../../base/errors.js";
import type { ShareIndex } from "../vault/index.js";
import type { KeyDirectory } from "./key-directory.js";

const defaultMaxShares = 100_000;
const recountMs = 10_000;

export interface KeyQuotaOptions {
  readonly store: Pick<ShareIndex, "keys">;
  readonly directory: Pick<KeyDirectory, "find">;
  readonly maxShares?: number | undefined;
  readonly now: () => number;
}

export class KeyQuota {
  readonly #options: KeyQuotaOptions;
  #byToken = new Map<string | undefined, number>();
  /** It misses the erasures since the last count, and what it has beyond `#counted` counts for every token. */
  #total: number | undefined;
  #counted = 0;
  #countedMs = -Infinity;

  constructor(options: KeyQuotaOptions) {
    this.#options = options;
  }

  /** Counts a share. @throws HsmError `ERR_REFUSED_BY_POLICY`, but only for a new key */
  admit(token: string, isNew: boolean): void {
    const { store, now, maxShares = defaultMaxShares } = this.#options;
    this.#total ??= store.keys.length;
    // As in `FairQuota`: each token may use as much as remains free.
    const isFull = (total = this.#total ?? 0): boolean =>
      isNew && (this.#byToken.get(token) ?? 0) + total - this.#counted >= maxShares - total;
    if (isFull() && Math.abs(now() - this.#countedMs) >= recountMs) this.#count();
    if (isFull()) {
      const text = `this node holds ${this.#total} key shares, and token ${token} has reached its quota: destroy keys, or raise maxShares in node.toml`;
      throw new HsmError("ERR_REFUSED_BY_POLICY", text);
    }
    this.#total++;
  }

  #count(): void {
    const { store, directory, now } = this.#options;
    const { keys } = store;
    this.#byToken = new Map();
    for (const key of keys) {
      const token = directory.find(key)?.life.summary.token;
      this.#byToken.set(token, (this.#byToken.get(token) ?? 0) + 1);
    }
    this.#total = keys.length;
    this.#counted = keys.length;
    this.#countedMs = now();
  }
}
