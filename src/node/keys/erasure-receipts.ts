/** @module Publishes the receipts by which this node reports that it no longer holds a share. */
import { hasJointReceipts } from "../../keys/key-record.js";
import { maxListedDealings } from "../../streams/wire/joint.js";
import type { ShareIndex } from "../vault/index.js";
import type { ActiveDealings } from "./active-dealings.js";
import { KeyEventPublisher, type KeyEventPublisherOptions } from "./event-publisher.js";
import type { KeyDirectory, KeyEntry } from "./key-directory.js";

interface ErasureReceiptsOptions extends KeyEventPublisherOptions {
  readonly directory: KeyDirectory;
  readonly store: ShareIndex;
  readonly active: ActiveDealings;
}

export class ErasureReceipts {
  readonly #options: ErasureReceiptsOptions;
  readonly #events: KeyEventPublisher;

  constructor(options: ErasureReceiptsOptions) {
    this.#options = options;
    this.#events = new KeyEventPublisher(options);
  }

  /**
   * Whether THSM_KEY relies on a share that this node erased while a truncated history lacked its activation. Only
   * the node's receipt lets the key fall back to the earlier shares, which all nodes keep until this one
   * confirms.
   */
  hasGivenUp(entry: KeyEntry): boolean {
    const { binding, dealing } = entry;
    const { store, active } = this.#options;
    const isAwaited =
      dealing.state === "active" && dealing.epoch > 0 && !entry.hasPublished("confirm");
    return isAwaited && !store.has(binding) && !active.has(dealing.hash);
  }

  /** Publishes the receipt for a share that the node lacks, if it owes one. */
  async publishIfOwed(entry: KeyEntry, wasRevived: boolean = false): Promise<void> {
    // A node that rejected the dealing before it held a share owes no receipt.
    const isGone = entry.isWithdrawn || wasRevived || this.hasGivenUp(entry);
    const isOwed = entry.isDead || (entry.hasPublished("accept") && isGone);
    if (isOwed && !entry.hasPublished("erase")) await this.#publish(entry);
  }

  /** Repeats the key's receipts after an unrecorded share is erased, because none counts while the node has such a share. */
  async repeat(key: string): Promise<void> {
    for (const entry of this.#options.directory.entriesOf(key)) {
      const wasDue = entry.hasPublished("erase") || (entry.isRetired && entry.party > 0);
      const isOpen = wasDue && !entry.dealing.erased.has(entry.party);
      if (isOpen && entry.isDead && !this.#options.store.has(entry.binding))
        await this.#publish(entry);
    }
  }

  async #publish(entry: KeyEntry): Promise<void> {
    const listsShares = hasJointReceipts(entry.life.record, entry.dealing);
    const holds = this.#listHeld(entry);
    // The rules refuse a list with an unrecorded share. A receipt without a list must not hide that share either.
    const isHiding = holds.some((hash) => this.#options.directory.entryOf(hash) === undefined);
    if (!listsShares && isHiding && entry.isRetired && entry.state === "active") return;
    await this.#events.publish(entry, "erase", listsShares ? { holds } : {});
  }

  /** The dealings of the key whose shares the node still has. Those that THSM_KEY does not show come first, so that the limit cannot hide them. */
  #listHeld({ binding }: KeyEntry): string[] {
    const { store, active, directory } = this.#options;
    // No other share derives from one that was never active, and a fall-back may depend on this receipt.
    if (binding.epoch > 0 && !active.has(binding.proposal)) return [];
    const rank = (hash: string): number => (directory.entryOf(hash) === undefined ? 0 : 1);
    return store
      .sharesOf(binding.key)
      .flatMap(({ proposal }) => proposal ?? [])
      .toSorted((one, other) => rank(one) - rank(other))
      .slice(0, maxListedDealings);
  }
}
