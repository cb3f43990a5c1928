/**
 * @module Computes signature shares on one thread. It caches a signer for each recently used key, because
 * creating one costs as much as a signature. The key shares are in memory that all threads share.
 */
import { HsmError, RoundError, type HsmErrorCode } from "../../base/errors.js";
import { revealSecret, type Secret } from "../../base/native/secrets.js";
import type {
  Attempt,
  ProofContext,
  PublicRecord,
  Round,
  RoundOpening,
  Signer,
  SignerOptions,
} from "../../scheme/index.js";
import { openPartyKey } from "../../scheme/party-schemes.js";

/** Everything a thread needs to sign with a key. */
export interface KeyMaterial extends SignerOptions {
  readonly record: PublicRecord;
  /** What the dealer encrypted to this party. */
  readonly share: Secret;
}

export type WorkerTask =
  | {
      /** "open" starts a round, and signs nothing yet. */
      readonly type: "sign" | "open";
      readonly handle: number;
      /** Left out for a key that the thread knows already. */
      readonly material?: KeyMaterial | undefined;
      readonly encodedMessages: readonly Uint8Array[];
      /** The index of the first of them among the request's inputs. */
      readonly first: number;
      readonly attempt: Attempt;
      readonly rounds: readonly Round[];
      /** Prove each share too. */
      readonly proof?: ProofContext | undefined;
    }
  | { readonly type: "forget"; readonly handle: number };

/** The results, one per input. The lists that were not requested are empty. */
export interface Signed {
  readonly shares: readonly Uint8Array[];
  readonly proofs: readonly Uint8Array[];
  readonly roundStarts: readonly RoundOpening[];
}

/** An HsmError as plain data, because errors lose their class between threads. */
export interface SigningFault {
  readonly code: HsmErrorCode;
  readonly message: string;
  /** Set for a RoundError. */
  readonly parties?: readonly number[];
}

/**
 * Size of the LRU cache. This many signers of the largest kind fit into a thread's heap (signing-pool.ts). If more keys
 * sign in rotation, an RSA share costs twice as much, and a P-256 request 0.1 ms more.
 */
const maxSigners = 1024;

export class Signers {
  readonly #known = new Map<number, Promise<Signer>>();

  /** Returns undefined if this thread has no signer for the key. The caller must then send its material. */
  async run(task: WorkerTask): Promise<Signed | SigningFault | undefined> {
    if (task.type === "forget") {
      await this.#forget(task.handle);
      return undefined;
    }
    try {
      const signer = await this.#signerFor(task.handle, task.material);
      if (signer === undefined) return undefined;
      const { type, encodedMessages, first, attempt, rounds, proof } = task;
      if (type === "open") {
        return {
          shares: [],
          proofs: [],
          roundStarts: signer.open?.(encodedMessages, attempt, first) ?? [],
        };
      }
      const shares = signer.sign(encodedMessages, attempt, rounds, first);
      if (proof === undefined) return { shares, proofs: [], roundStarts: [] };
      const proofs = encodedMessages.flatMap(
        (message) => signer.prove?.(message, proof, attempt) ?? [],
      );
      return { shares, proofs, roundStarts: [] };
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
      const { code, message } = error;
      return { code, message, ...(error instanceof RoundError ? { parties: error.parties } : {}) };
    }
  }

  #signerFor(handle: number, material: KeyMaterial | undefined): Promise<Signer> | undefined {
    const present = this.#known.get(handle);
    if (present !== undefined) {
      this.#known.delete(handle);
      this.#known.set(handle, present);
      return present;
    }
    if (material === undefined) return undefined;
    const signer = makeSigner(material);
    this.#known.set(handle, signer);
    // Do not cache a failure.
    signer.catch(() => this.#known.delete(handle));
    const [oldest] = this.#known.keys();
    if (this.#known.size > maxSigners && oldest !== undefined) void this.#forget(oldest);
    return signer;
  }

  /** Resolves when the secret is overwritten. */
  async #forget(handle: number): Promise<void> {
    const signer = this.#known.get(handle);
    this.#known.delete(handle);
    (await signer?.catch(() => undefined))?.erase();
  }
}

async function makeSigner({ record, share, roundTags }: KeyMaterial): Promise<Signer> {
  const bytes = revealSecret(share);
  try {
    return await openPartyKey(record).signer(bytes, { roundTags });
  } finally {
    bytes.fill(0);
  }
}
