/**
 * @module Collects one answer per party and combines the first k. It looks for misbehaving parties only if
 * that fails.
 */
import { describeError, HsmError } from "../base/errors.js";
import { defined } from "../base/util/lists.js";
import { ascending } from "../base/util/threshold.js";
import { maxQuorumsTried } from "./rsa/quorum.js";
import type { Attempt, Judgement, PartyShare, ThresholdKey } from "./scheme.js";
import type { ProofContext } from "./types.js";
import { subsets } from "./math/subsets.js";

/** A party's answer: one share per input, in order, and optionally their proofs. */
export interface PartyAnswer {
  /** Identifies the answer's message. */
  readonly hash: string;
  readonly shares: readonly Uint8Array[];
  readonly proofs?: readonly Uint8Array[];
}

/** Signatures of all inputs by one quorum. */
export interface Combined {
  readonly signatures: readonly Uint8Array[];
  /** Ascending. */
  readonly quorum: readonly number[];
}

/** A share message that is proven wrong: its hash is the evidence. */
export interface Accusation {
  readonly party: number;
  readonly hash: string;
  readonly reason: string;
}

interface ParsedAnswer {
  readonly hash: string;
  readonly shares: readonly PartyShare[];
}

/** A smaller part of a batch is not worth waking a thread. */
const minPartPrice = 0.2;
/** Half of libuv's default pool, which also serves files and PINs. */
const maxParts = 2;

export class QuorumTracker {
  readonly #key: ThresholdKey;
  readonly #encoded: readonly Uint8Array[];
  readonly #good = new Map<number, ParsedAnswer>();
  readonly #accused = new Map<number, Accusation>();
  readonly #proof: ProofContext | undefined;
  #suspects: readonly number[] = [];
  /** The verified results of `prepare`. A party's shares never change, so the quorum identifies them. */
  #prepared: { readonly quorum: string; readonly results: (Uint8Array | undefined)[] } | undefined;

  /**
   * `encoded`: the encoded messages of all inputs, in order. If `proof` is given and the scheme has share
   * proofs, every share must come with a valid one.
   */
  constructor(key: ThresholdKey, encoded: readonly Uint8Array[], proof?: ProofContext) {
    this.#key = key;
    this.#encoded = encoded;
    this.#proof = key.verifyProof === undefined ? undefined : proof;
  }

  /** Parties whose shares are well formed and not proven wrong. */
  get contributors(): number {
    return this.#good.size;
  }

  get accusations(): readonly Accusation[] {
    return [...this.#accused.values()];
  }

  hasAnswered(party: number): boolean {
    return this.#good.has(party) || this.#accused.has(party);
  }

  /** Adds an authenticated answer. Later answers from the same party are ignored. */
  add(party: number, { hash, shares: given, proofs = [] }: PartyAnswer, attempt: Attempt): void {
    if (this.hasAnswered(party)) return;
    try {
      if (given.length !== this.#encoded.length) {
        throw new HsmError(
          "ERR_INVALID_SIGNATURE_SHARE",
          `expected ${this.#encoded.length} shares, got ${given.length}`,
        );
      }
      const shares = given.map((bytes) => this.#key.parseShare(party, bytes, attempt));
      if (this.#proof !== undefined) this.#requireProofs(shares, proofs, this.#proof);
      this.#good.set(party, { hash, shares });
    } catch (error) {
      this.#accuse(party, hash, describeError(error));
    }
  }

  /** Does the work of the next `tryCombine` on other threads. Undefined if that would not save any time. */
  prepare(): Promise<void> | undefined {
    const { threshold, price } = this.#key;
    const quorum = [...this.#good.keys()].slice(0, threshold);
    const parts = Math.min(
      maxParts,
      Math.floor((this.#encoded.length * price.share) / minPartPrice),
    );
    const isNew = quorum.length === threshold && this.#prepared?.quorum !== String(quorum);
    if (!isNew || parts === 0 || this.#key.combineInBackground === undefined) return undefined;
    return this.#prepare(quorum, Math.ceil(this.#encoded.length / parts));
  }

  async #prepare(quorum: readonly number[], size: number): Promise<void> {
    const parts = Array.from(
      { length: Math.ceil(this.#encoded.length / size) },
      async (_, part) => {
        const messages = this.#encoded.slice(part * size, (part + 1) * size);
        const shares = messages.map((_message, i) => this.#listShares(part * size + i, quorum));
        return (await this.#key.combineInBackground?.(messages, shares)) ?? [undefined];
      },
    );
    this.#prepared = { quorum: String(quorum), results: (await Promise.all(parts)).flat() };
  }

  /**
   * Returns the signatures once some k contributors agree on all inputs. A party whose share is proven invalid
   * is accused. With few shares, colluders' errors can cancel and only share proofs can decide, so the parties
   * in doubt go into `suspects`.
   */
  tryCombine(): Combined | undefined {
    this.#suspects = [];
    while (this.#good.size >= this.#key.threshold) {
      const first = [...this.#good.keys()].slice(0, this.#key.threshold);
      const tried = this.#combineAll(first);
      if ("signatures" in tried) return tried;
      const verdict = this.#judge(tried.failedInput);
      // No consistent quorum yet: more answers are needed.
      if (verdict === undefined) {
        this.#suspects = [...this.#good.keys()];
        return undefined;
      }
      if (verdict.culprits.length === 0) {
        this.#suspects = verdict.suspects;
        const agreed = this.#combineAll(verdict.quorum);
        return "signatures" in agreed ? agreed : this.#search();
      }
    }
    return undefined;
  }

  /** At least one of these parties sent an invalid share, unless the combined quorum contains colluders. */
  get suspects(): readonly number[] {
    return this.#suspects;
  }

  /**
   * Searches for a quorum that works for all inputs. Colluders can make their errors cancel in a different
   * quorum for each input, so judging a single input is not enough.
   */
  #search(): Combined | undefined {
    let left = maxQuorumsTried;
    for (const quorum of subsets([...this.#good.keys()], this.#key.threshold)) {
      if (left-- === 0) return undefined;
      const tried = this.#combineAll(quorum);
      if ("signatures" in tried) return tried;
    }
    return undefined;
  }

  #combineAll(quorum: readonly number[]): Combined | { readonly failedInput: number } {
    const results =
      this.#prepared?.quorum === String(quorum)
        ? this.#prepared.results
        : this.#key.combineAll(
            this.#encoded,
            this.#encoded.map((_, input) => this.#listShares(input, quorum)),
          );
    const failedInput = results.indexOf(undefined);
    if (failedInput >= 0) return { failedInput };
    const signatures = results.filter((signature) => signature !== undefined);
    return { signatures, quorum: ascending(quorum) };
  }

  #judge(input: number): Judgement | undefined {
    const encoded = this.#encoded[input];
    if (encoded === undefined) return undefined;
    const shares = this.#listShares(input, [...this.#good.keys()]);
    const verdict = this.#key.judge(encoded, shares);
    for (const party of verdict?.culprits ?? []) {
      const hash = this.#good.get(party)?.hash ?? "";
      this.#good.delete(party);
      this.#accuse(
        party,
        hash,
        `the share for input ${input} is inconsistent with the other parties' shares`,
      );
    }
    return verdict;
  }

  #requireProofs(
    shares: readonly PartyShare[],
    proofs: readonly Uint8Array[],
    context: ProofContext,
  ): void {
    for (const [input, share] of shares.entries()) {
      const encoded = this.#encoded[input];
      const proof = proofs[input];
      const holds =
        encoded !== undefined &&
        proof !== undefined &&
        this.#key.verifyProof?.(encoded, share, proof, context) === true;
      if (holds) continue;
      throw new HsmError(
        "ERR_INVALID_SIGNATURE_SHARE",
        `the key requires share proofs, and the proof for input ${input} ${proof === undefined ? "is missing" : "is invalid"}`,
      );
    }
  }

  #listShares(input: number, parties: readonly number[]): PartyShare[] {
    return defined(parties.map((party) => this.#good.get(party)?.shares[input]));
  }

  #accuse(party: number, hash: string, reason: string): void {
    this.#accused.set(party, { party, hash, reason });
  }
}
