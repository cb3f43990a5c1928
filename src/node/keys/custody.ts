/**
 * @module A share's life cycle on this node: ready → decrypted, checked and stored → accepted → erased. Each
 * step compares the disk with THSM_KEY and does what is missing, so it can be interrupted and resumed at any
 * point.
 */
import { describeError, HsmError, type HsmErrorCode } from "../../errors.js";
import type { KeptShare } from "../../identity/erasure-console.js";
import type { Delivery } from "../../streams/consume.js";
import type { SealedShare } from "../../streams/deals.js";
import type { StoredMessage } from "../../streams/envelope.js";
import { readSealedShare, verifySender } from "../../streams/open.js";
import { Erasures, type ErasuresOptions } from "./erasures.js";
import type { IgnoredMessages } from "../monitoring/ignored.js";
import type { KeyEntry } from "./key-directory.js";
import { KeyEventPublisher } from "./event-publisher.js";
import type { Refreshes } from "./refreshes.js";
import { openShare, ShareIntake, takenKeyId } from "./share-intake.js";

export interface CustodyOptions extends ErasuresOptions {
  readonly ignored: IgnoredMessages;
  readonly clockToleranceMs: number;
  /** Fetches this node's newest sealed share of a key from THSM_DEAL. */
  readonly dealt: (key: string) => Promise<StoredMessage | undefined>;
  /** Computes this node's new share in a refresh. */
  readonly refreshes: Pick<Refreshes, "renew" | "forget">;
}

export class Custody {
  readonly #options: CustodyOptions;
  readonly #intake: ShareIntake;
  readonly #events: KeyEventPublisher;
  /** The tail of each key's promise chain, which serializes that key's steps. */
  readonly #steps = new Map<string, Promise<void>>();
  /** Keys that are being dealt. `tick` checks them for expiry. */
  readonly #open = new Set<KeyEntry>();
  readonly #erasures: Erasures;
  #isPolling = false;

  constructor(options: CustodyOptions) {
    this.#options = options;
    this.#intake = new ShareIntake(options);
    this.#events = new KeyEventPublisher(options);
    this.#erasures = new Erasures(options, (key, step) => this.#enqueue(key, step));
  }

  /** The shares on this disk that do not sign. */
  get kept(): KeptShare[] {
    return this.#erasures.kept;
  }

  get keptCounts(): ReadonlyMap<string, number> {
    return this.#erasures.counts;
  }

  /** Does what is missing for every known key. Resolves when the erasures that are due are done. */
  async start(): Promise<void> {
    await this.#erasures.start();
    for (const entry of this.#options.directory.entries) this.consider(entry);
    await this.idle();
    await this.#erasures.tick();
  }

  /** Call this whenever a key's state has changed. */
  consider(entry: KeyEntry): void {
    if (entry.party === 0) return;
    if (entry.state === "proposed") this.#open.add(entry);
    else this.#open.delete(entry);
    void this.#enqueue(entry.record.keyId, () => this.#step(entry));
  }

  /** Handles a sealed share from the work queue. Acknowledges it unless a retry could help. */
  handle(delivery: Delivery): void {
    const { ignored, log } = this.#options;
    let sealed: SealedShare;
    try {
      sealed = readSealedShare(delivery.message);
    } catch (error) {
      ignored.count("ERR_INVALID_MESSAGE", describeError(error));
      delivery.ack();
      return;
    }
    void this.#enqueue(sealed.key, async () => {
      try {
        await this.#receive(delivery.message, sealed);
        delivery.ack();
      } catch (error) {
        if (error instanceof HsmError && isSendersFault(error.code)) {
          ignored.count(error.code, error.message);
          delivery.ack();
        } else {
          log.warn(
            { event: "cannot-take-a-key-share-now", key: sealed.key, error: describeError(error) },
            "cannot process a dealt key share; retrying",
          );
          delivery.retry(1000);
        }
      }
    });
  }

  /** Resolves when no step is running. */
  async idle(): Promise<void> {
    while (this.#steps.size > 0) await Promise.all(this.#steps.values());
  }

  /** Call this every second: it ends overdue dealings and advances the erasures. It never rejects. */
  async tick(): Promise<void> {
    for (const entry of this.#open) if (this.#intake.isOver(entry)) this.consider(entry);
    await this.#erasures.tick();
  }

  /**
   * Call this periodically: after a crash, a server can skip messages in its work queue until the queue reaches
   * its former sequence number (seen with nats-server 2.9.10). Keys are looked up one at a time, so that a
   * client that proposes thousands cannot cause a burst of requests.
   */
  async pollForShares(): Promise<void> {
    if (this.#isPolling) return;
    this.#isPolling = true;
    for (const entry of this.#open) {
      if (this.#intake.isPrepared(entry)) await this.#lookUp(entry.record.keyId);
    }
    this.#isPolling = false;
  }

  #enqueue(key: string, step: () => Promise<unknown>): Promise<void> {
    const { log } = this.#options;
    const before = this.#steps.get(key) ?? Promise.resolve();
    const after: Promise<void> = before
      .then(async () => void (await step()))
      .catch((error: unknown) => {
        log.error(
          { event: "a-step-of-a-key-s-custody-failed", key, error: describeError(error) },
          "cannot process a change to a key",
        );
      })
      .finally(() => {
        if (this.#steps.get(key) === after) this.#steps.delete(key);
      });
    this.#steps.set(key, after);
    return after;
  }

  /** Does what is due. The record may change during any await, so it is evaluated again after each action. */
  async #step(entry: KeyEntry): Promise<void> {
    do {
      const isOver = await this.#erasures.handle(entry);
      if (isOver || entry.isDead || entry.isWithdrawn) {
        // The change that ended the dealing has queued another step.
        this.#intake.forget(entry);
        return;
      }
    } while (await this.#act(entry));
  }

  /** Takes one action for a dealing that is open or in use. Returns whether another may follow. */
  async #act(entry: KeyEntry): Promise<boolean> {
    const { store, active } = this.#options;
    const { published, binding } = entry;
    if (!store.has(binding)) {
      if (entry.state !== "proposed" || published.has("reject")) return false;
      if (published.has("accept")) {
        const text = "another process accepted a share with this node's identity";
        await this.#events.reject(entry, new HsmError("ERR_CONFLICT", text));
      } else if (this.#intake.isOver(entry)) this.#intake.forget(entry);
      else if (entry.dealing.kind === "refresh") return await this.#renew(entry);
      else if (!this.#intake.isPrepared(entry)) await this.#prepare(entry);
      return false;
    }
    if (!active.has(binding.proposal) && !(await store.holds(binding))) {
      if (entry.state === "proposed" && entry.isAuthorised && !published.has("reject")) {
        await this.#events.reject(entry, takenKeyId);
      }
      return false;
    }
    // Published before the key can sign, or after an upgrade.
    if (entry.record.proposal.zone !== undefined && !published.has("enforce-zone")) {
      await this.#events.publish(entry, "enforce-zone");
      return true;
    }
    if (!published.has("accept")) {
      await this.#events.publish(entry, "accept");
      return true;
    }
    if (entry.state === "proposed") await this.#withdrawIfOver(entry);
    // `Erasures` has recorded on disk that the dealing is active, or does so in the step that the activation queued.
    else if (binding.epoch > 0 && active.has(binding.proposal)) await this.#confirm(entry);
    return false;
  }

  /**
   * A confirmation lets the other nodes erase their earlier shares, so the share is first read back from disk.
   */
  async #confirm(entry: KeyEntry): Promise<void> {
    if (entry.published.has("confirm")) return;
    const share = await this.#options.store.load(entry.binding);
    try {
      if (!(await entry.key().isShareOf(entry.party, share))) {
        throw new HsmError(
          "ERR_INVALID_KEY_SHARE",
          "the share on disk does not match this node's verification key",
        );
      }
    } finally {
      share.fill(0);
    }
    await this.#events.publish(entry, "confirm");
  }

  /**
   * Withdraws from an expired dealing, whose dealer may never return. The share is erased only if the
   * withdrawal is recorded while the key is still proposed: a later activation cannot count this party, and an
   * earlier one prevails.
   */
  async #withdrawIfOver(entry: KeyEntry): Promise<void> {
    if (!this.#intake.isOver(entry) || entry.published.has("reject")) return;
    await this.#options.catchUp();
    if (entry.state !== "proposed") return;
    await this.#events.reject(
      entry,
      new HsmError("ERR_EXPIRED", "the key was not activated before its proposal expired"),
    );
  }

  async #prepare(entry: KeyEntry): Promise<void> {
    if (!entry.isAuthorised) return;
    try {
      this.#intake.requireAcceptable(entry);
    } catch (error) {
      await this.#events.reject(entry, error);
      return;
    }
    const sealingKey = await this.#intake.prepare(entry);
    await this.#events.publish(entry, "ready", { sealingKey });
  }

  /** Does nothing while sub-shares are missing. It is called again when they arrive. */
  async #renew(entry: KeyEntry): Promise<boolean> {
    const { refreshes, store } = this.#options;
    let share: Uint8Array | undefined;
    try {
      share = await refreshes.renew(entry);
      if (share === undefined) return false;
      this.#intake.requireAcceptable(entry);
      await store.save(entry.binding, share);
    } catch (error) {
      await this.#events.reject(entry, error);
      return false;
    } finally {
      share?.fill(0);
      // A leftover sub-share could be combined with the new share to reveal the old one.
      if (share !== undefined) refreshes.forget(entry);
    }
    return true;
  }

  /**
   * Fetches a key's sealed share from THSM_DEAL, delivered or not. An invalid one is counted only on delivery.
   */
  async #lookUp(key: string): Promise<void> {
    const { dealt, log } = this.#options;
    const logFailure = (error: unknown): void => {
      log.debug(
        { event: "cannot-look-up-a-key-share", key, error: describeError(error) },
        "cannot look up a key share",
      );
    };
    try {
      const message = await dealt(key);
      if (message === undefined) return;
      const sealed = readSealedShare(message);
      void this.#enqueue(key, async () => {
        if (this.#intake.isAwaited(sealed)) await this.#receive(message, sealed).catch(logFailure);
      });
    } catch (error) {
      logFailure(error);
    }
  }

  async #receive(message: StoredMessage, sealed: SealedShare): Promise<void> {
    const { cluster, directory, catchUp, store } = this.#options;
    verifySender(cluster, message, sealed, "client");
    if (directory.find(sealed.key, sealed.epoch) === undefined) await catchUp();
    const entry = directory.find(sealed.key, sealed.epoch) ?? directory.find(sealed.key);
    if (entry === undefined)
      throw new HsmError("ERR_UNKNOWN_KEY", "received a share of an unknown key");
    this.#intake.requireFor(entry, sealed);
    const isOver = entry.state !== "proposed" || this.#intake.isOver(entry);
    if (isOver || entry.published.has("reject") || store.has(entry.binding)) {
      // A redelivery after a crash, or an obsolete share. Publish any event that is still due.
      await this.#step(entry);
      return;
    }
    const oneTime = this.#intake.takeSealingKey(sealed);
    let plain: Uint8Array;
    try {
      plain = await openShare(entry, oneTime, sealed);
    } catch (error) {
      await this.#events.reject(entry, error);
      return;
    }
    try {
      await store.save(entry.binding, plain);
    } finally {
      plain.fill(0);
    }
    // This also erases the share if the key was abandoned or destroyed meanwhile.
    await this.#step(entry);
  }
}

function isSendersFault(code: HsmErrorCode): boolean {
  return [
    "ERR_INVALID_SIGNATURE",
    "ERR_UNKNOWN_SENDER",
    "ERR_UNKNOWN_KEY",
    "ERR_CONFLICT",
  ].includes(code);
}
