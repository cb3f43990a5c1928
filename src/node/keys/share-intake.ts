/**
 * @module Decides whether this node takes a share of a dealing, and keeps its one-time keys for a client's
 * dealer.
 */
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import { expiryOf } from "../../keys/change.js";
import type { ShareReceiver, Vault, ShareIndex } from "../vault/index.js";
import type { KeyEntry } from "./key-directory.js";
import { KeyQuota, type KeyQuotaOptions } from "./key-quota.js";

export const takenKeyId: HsmError = new HsmError(
  "ERR_CONFLICT",
  "this node holds a share of another key with this id: run thsm cluster recover, or generate a new key",
);

interface ShareIntakeOptions extends KeyQuotaOptions {
  readonly cluster: Cluster;
  readonly store: Pick<ShareIndex, "keys" | "hasShareOf">;
  readonly clockToleranceMs: number;
  /** How far ahead a proposal may expire. */
  readonly dealLifetimeMs: number;
  readonly now: () => number;
}

export class ShareIntake {
  readonly #options: ShareIntakeOptions;
  readonly #quota: KeyQuota;
  /** One-time keys by the hash of the dealing's proposal: in memory only. */
  readonly #receivers = new Map<string, ShareReceiver>();

  constructor(options: ShareIntakeOptions) {
    this.#options = options;
    this.#quota = new KeyQuota(options);
  }

  isPrepared({ record }: KeyEntry): boolean {
    return this.#receivers.has(record.dealing.hash);
  }

  /** Whether the share is encrypted to this node's current one-time key for the dealing. */
  isAwaited({ proposal, sealingKey }: EncryptedShare): boolean {
    return this.#receivers.get(proposal)?.publicKey === sealingKey;
  }

  /** Whether the dealing has expired by this node's clock, and by every clock within the tolerance. */
  isOver({ record }: KeyEntry): boolean {
    const { now, clockToleranceMs } = this.#options;
    return now() > expiryOf(record.proposal) + clockToleranceMs;
  }

  /** Generates a one-time key for the dealing, and returns its public key in base64url. */
  async prepare(entry: KeyEntry, vault: Pick<Vault, "receiver">): Promise<string> {
    const receiver = await vault.receiver();
    this.#receivers.set(entry.hash, receiver);
    return receiver.publicKey;
  }

  forget({ hash }: KeyEntry): void {
    this.#receivers.get(hash)?.erase();
    this.#receivers.delete(hash);
  }

  /** @throws HsmError the reason to reject a proposal before anything is dealt */
  requireAcceptable(entry: KeyEntry): void {
    const { now, clockToleranceMs, dealLifetimeMs } = this.#options;
    const { proposal, dealing } = entry.record;
    if (entry.unsupported !== undefined)
      throw new HsmError("ERR_UNSUPPORTED_MECHANISM", entry.unsupported);
    const ahead = Math.max(Date.parse(proposal.time), expiryOf(proposal) - dealLifetimeMs) - now();
    if (ahead > clockToleranceMs) {
      throw new HsmError(
        "ERR_EXPIRED",
        `the proposal (created ${proposal.time}, expires ${proposal.expires ?? "later"}) is ${ahead} ms ` +
          "ahead of this node's clock: check the clocks of the client and the node",
      );
    }
    if (dealing.hash === entry.record.hash && dealing.epoch !== 0) {
      throw new HsmError("ERR_UNSUPPORTED_MECHANISM", `a new key must have epoch 0`);
    }
    // After the loss of the NATS store, a client derives the same id again. The recovery can keep only one of the two keys.
    if (dealing.epoch === 0 && this.#options.store.hasShareOf(entry.record.keyId)) throw takenKeyId;
    // Such a record could demand the longest shares, whose arithmetic is slow.
    if (
      proposal.algorithm === "rsa" &&
      proposal.public !== undefined &&
      dealing.protocol !== "joint"
    ) {
      throw new HsmError(
        "ERR_INVALID_MESSAGE",
        "only a joint dealing may set the bounds of RSA shares",
      );
    }
    this.#requireSamePoint(entry);
    this.#quota.admit(proposal.token, entry.life.record.state === "proposed");
    if (!entry.key().isSound()) {
      throw new HsmError(
        "ERR_INVALID_MESSAGE",
        "group key: the verification keys are inconsistent, or the modulus is prime",
      );
    }
  }

  /** Each dealing of an elliptic-curve key states the public key again, so it must be compared. */
  #requireSamePoint(entry: KeyEntry): void {
    const first = this.#options.directory.find(entry.record.keyId, 0) ?? entry;
    const [before, now] = [first, entry].map((one) => Buffer.from(one.key().point ?? []));
    if (before === undefined || now?.equals(before) !== true) {
      throw new HsmError("ERR_CONFLICT", "the new dealing has a different public key");
    }
  }

  /**
   * @throws HsmError `ERR_UNKNOWN_SENDER`, `ERR_CONFLICT` unless the share comes from the proposer, and is for
   * this dealing and this node's party
   */
  requireFor({ record, party }: KeyEntry, encrypted: EncryptedShare): void {
    const { proposal, dealing } = record;
    if (encrypted.client !== proposal.client) {
      throw new HsmError(
        "ERR_UNKNOWN_SENDER",
        `${encrypted.client} is not the dealer of key ${encrypted.key}`,
      );
    }
    const isOurs =
      encrypted.proposal === dealing.hash &&
      encrypted.epoch === dealing.epoch &&
      encrypted.party === party &&
      party !== 0;
    if (!isOurs)
      throw new HsmError(
        "ERR_CONFLICT",
        `the share belongs to another dealing of key ${encrypted.key}`,
      );
  }

  /**
   * Removes and returns the one-time key of an encrypted share. The caller erases it.
   * @throws HsmError `ERR_CONFLICT` for a key from an earlier run, which this process has replaced
   */
  takeReceiver({ proposal, sealingKey }: EncryptedShare): ShareReceiver {
    const oneTime = this.#receivers.get(proposal);
    if (oneTime?.publicKey !== sealingKey) {
      throw new HsmError(
        "ERR_CONFLICT",
        "the share is sealed to a one-time key that this node no longer has",
      );
    }
    this.#receivers.delete(proposal);
    return oneTime;
  }
}
