/**
 * @module The shares that holders give for one key, and the process that puts it together. Operators may take their time
 * for other keys, so it knows this one alone and ends with it. The process that waits for all keys passes on what was
 * sealed to it, and keeps nothing.
 */
import { describeError, HsmError } from "../../errors.js";
import type { Logger } from "../../log.js";
import type { PublicRecord } from "../../scheme/index.js";
import type { SealedShare } from "../../streams/deals.js";
import { Redealer } from "./redealer.js";

export interface GivenSharesOptions {
  readonly key: string;
  /** Of the dealing that the shares are of. */
  readonly record: PublicRecord;
  /** To whose one-time key they are sealed. */
  readonly listener: Redealer;
  readonly log: Logger;
  readonly signal: AbortSignal;
}

export class GivenShares {
  readonly #options: GivenSharesOptions;
  /** By node: the first one that it gave. */
  readonly #given = new Map<string, SealedShare>();
  readonly #wrong = new Set<string>();
  #dealer: Redealer | undefined;

  constructor(options: GivenSharesOptions) {
    this.#options = options;
  }

  /** Nodes repeat theirs until the key is dealt. */
  add(share: SealedShare): void {
    if (!this.#given.has(share.node)) this.#given.set(share.node, share);
  }

  /** Who has given k right ones; empty as long as there are fewer. */
  async quorum(): Promise<string[]> {
    const { record } = this.#options;
    const nodes = (): string[] => [...this.#given.keys()].filter((node) => !this.#wrong.has(node));
    if (nodes().length < record.threshold) return [];
    this.#dealer ??= await this.#open();
    return this.#dealer === undefined ? [] : nodes().slice(0, record.threshold);
  }

  /** With the key's shares in it. @throws HsmError `ERR_KEY_ABANDONED` when `quorum` has found none */
  get dealer(): Redealer {
    if (this.#dealer !== undefined) return this.#dealer;
    throw new HsmError("ERR_KEY_ABANDONED", "too few valid shares were received");
  }

  /** Ends the process, and with it every copy of the key. */
  end(): void {
    this.#dealer?.end();
  }

  /** Undefined when one of the shares is wrong: then there may be too few. */
  async #open(): Promise<Redealer | undefined> {
    const { key, record, listener, log, signal } = this.#options;
    const dealer = new Redealer();
    let taken = 0;
    try {
      const sealingKey = await dealer.listen(key, signal);
      for (const [node, share] of this.#given) {
        if (taken === record.threshold || this.#wrong.has(node)) continue;
        try {
          await dealer.take(await listener.pass(share, sealingKey, signal), record, signal);
          taken++;
        } catch (error) {
          if (signal.aborted || !dealer.isAlive || !listener.isAlive) throw error;
          this.#wrong.add(node);
          log.error(
            { event: "a-node-gave-a-wrong-share", node, key, error: describeError(error) },
            "a node sent an invalid key share for a redeal",
          );
        }
      }
      if (taken === record.threshold) return dealer;
    } catch (error) {
      dealer.end();
      throw error;
    }
    dealer.end();
    return undefined;
  }
}
