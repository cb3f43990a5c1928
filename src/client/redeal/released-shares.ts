/**
 * @module Collects the shares that holders release for one key. Each key is reconstructed in its own
 * short-lived process, because approvals for other keys may take long. The long-lived relay process re-encrypts
 * the shares, and so briefly holds each in plaintext.
 */
import { describeError, HsmError } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";
import type { PublicRecord } from "../../scheme/index.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import { Redealer } from "../dealer/redealer.js";

interface ReleasedSharesOptions {
  readonly key: string;
  /** The public record of the dealing to which the shares belong. */
  readonly record: PublicRecord;
  /** The process to whose one-time key the shares are encrypted. */
  readonly relay: Redealer;
  readonly log: Logger;
  readonly signal: AbortSignal;
}

export class ReleasedShares {
  readonly #options: ReleasedSharesOptions;
  /** The first share from each node. */
  readonly #given = new Map<string, EncryptedShare>();
  readonly #wrong = new Set<string>();
  #dealer: Redealer | undefined;

  constructor(options: ReleasedSharesOptions) {
    this.#options = options;
  }

  /** Nodes resend their shares until the key is dealt. */
  add(share: EncryptedShare): void {
    this.#given.getOrInsert(share.node, share);
  }

  /** Returns k nodes whose shares are valid, or an empty list while there are fewer. */
  async quorum(): Promise<string[]> {
    const { record } = this.#options;
    const nodes = (): string[] => [...this.#given.keys()].filter((node) => !this.#wrong.has(node));
    if (nodes().length < record.threshold) return [];
    this.#dealer ??= await this.#open();
    return this.#dealer === undefined ? [] : nodes().slice(0, record.threshold);
  }

  /** The process that holds the shares. @throws HsmError `ERR_KEY_ABANDONED` until `quorum` has succeeded */
  get dealer(): Redealer {
    if (this.#dealer !== undefined) return this.#dealer;
    throw new HsmError("ERR_KEY_ABANDONED", "too few valid shares were received");
  }

  /** Kills the process, which destroys its copies of the key. */
  end(): void {
    this.#dealer?.end();
  }

  /** Starts a dealer process with k valid shares. Undefined if too few are valid. */
  async #open(): Promise<Redealer | undefined> {
    const { key, record, relay, log, signal } = this.#options;
    const dealer = new Redealer();
    let taken = 0;
    try {
      const sealingKey = await dealer.listen(key, signal);
      for (const [node, share] of this.#given) {
        if (taken === record.threshold || this.#wrong.has(node)) continue;
        try {
          const passed = await relay.ask("pass", [share, sealingKey], signal);
          await dealer.ask("take", [passed, record], signal);
          taken++;
        } catch (error) {
          if (signal.aborted || !dealer.isAlive || !relay.isAlive) throw error;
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
