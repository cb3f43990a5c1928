/**
 * @module Finds the dealing that a request or result refers to. Most messages name only an epoch, and any
 * client can publish a dealing that claims one. So the dealing that the life-cycle rules accepted takes precedence.
 */
import type { Proposal } from "../../streams/wire/key-event.js";

/** Which dealing of a key a message is for. */
export interface DealingId {
  readonly key: string;
  readonly epoch: number;
  /** The dealing's hash, if the message names it. */
  readonly dealing?: string | undefined;
}

export type DealingSummary = Pick<Proposal, "threshold" | "parties">;

interface Indexed extends DealingSummary {
  readonly isAccepted: boolean;
}

/** Refused dealings must not fill memory. */
const maxRefused = 20_000;

export class DealingIndex {
  /** By key and epoch, and by key and hash. */
  readonly #dealings = new Map<string, Indexed>();
  #refused = 0;

  /** A refused dealing stands for its epoch until an accepted one does, because a node's later announcement can validate it. */
  add(proposal: Proposal, hash: string, isAccepted: boolean): void {
    if (!isAccepted && ++this.#refused > maxRefused) return;
    const { key, epoch, threshold, parties } = proposal;
    const indexed = { threshold, parties, isAccepted };
    const byEpoch = `${key} ${epoch}`;
    if (isAccepted || !this.#dealings.has(byEpoch)) this.#dealings.set(byEpoch, indexed);
    this.#dealings.set(`${key} ${hash}`, indexed);
  }

  byHash(key: string, hash: string | undefined): Indexed | undefined {
    return this.#dealings.get(`${key} ${hash}`);
  }

  find({ key, epoch, dealing }: DealingId): Indexed | undefined {
    return this.byHash(key, dealing) ?? this.#dealings.get(`${key} ${epoch}`);
  }
}
