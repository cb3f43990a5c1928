/**
 * @module Erases shares, when `erasureOf` says that it is due or the node's administrator orders it. No other code removes a
 * share.
 */
import { describeError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { requiresRoundTags, type DealingRecord } from "../../keys/dealing.js";
import { cancelledDestructions } from "../../keys/destruction.js";
import {
  hasProofs,
  isProvenSuccessor,
  hasBindingBase,
  unprovenNodes,
} from "../../keys/settlement.js";
import type { Logger } from "../../base/log.js";
import type { Vault, ShareIndex, StoredShare } from "../vault/index.js";
import type { KeptShare } from "../../identity/approvals/requests.js";
import {
  firstDealingOf,
  recordAbsences,
  taggedDealingOf,
  type ActiveDealings,
} from "./active-dealings.js";
import { DelayClock } from "./delay-clock.js";
import { ErasureConsole, type ShareOrder } from "./erasure-console.js";
import { ErasureReceipts } from "./erasure-receipts.js";
import { erasureOf, isShownActive, type Erasure, type PendingErasure } from "./erasure-rule.js";
import type { ErasureState } from "./erasure-state.js";
import type { GuardChecks } from "./guard-checks.js";
import type { Inventory } from "./inventory.js";
import { KeptShares, type DisputedShare } from "./kept-shares.js";
import type { KeyDirectory, KeyEntry } from "./key-directory.js";
import { KeyEventPublisher, type KeyEventPublisherOptions } from "./event-publisher.js";
import { isCurrent, readMonotonic, type WaitOptions } from "./waits.js";

/** A replaced share is erased only after it has not been requested for this long. */
const quietMs = 3000;

export interface ErasuresOptions extends KeyEventPublisherOptions, WaitOptions {
  readonly cluster: Cluster;
  readonly directory: KeyDirectory;
  readonly store: ShareIndex;
  readonly vault: Pick<Vault, "holds" | "erase">;
  readonly active: ActiveDealings;
  readonly state: ErasureState;
  readonly dataDir: string;
  readonly log: Logger;
  readonly destroyDelaySeconds: number;
  /** The maximum lifetime of a request. */
  readonly dealLifetimeMs: number;
  readonly guardChecks: GuardChecks;
  readonly inventory: Pick<Inventory, "refusal">;
  /** This share must not sign for now: remove it from memory. */
  readonly onSuspended: (entry: KeyEntry) => Promise<void>;
  /** This share is about to be erased. */
  readonly onDead: (entry: KeyEntry) => Promise<void>;
  /** The node has erased its last share of this key. */
  readonly onLastErased?: (key: string) => Promise<void>;
}

/** Runs a step after the key's earlier steps. */
type KeyQueue = (key: string, step: () => Promise<unknown>) => Promise<void>;

export class Erasures {
  readonly #options: ErasuresOptions;
  readonly #enqueue: KeyQueue;
  readonly #events: KeyEventPublisher;
  readonly #kept = new KeptShares();
  readonly #clock: DelayClock;
  readonly #console: ErasureConsole;
  readonly #receipts: ErasureReceipts;
  /** Shares to erase as soon as they are no longer requested and the audit log is intact. */
  readonly #postponed = new Set<KeyEntry>();
  /** When each replaced share first became due, by the monotonic clock. */
  readonly #retiredAtMs = new WeakMap<KeyEntry, number>();
  /** The records of the dealings whose invalid proofs have been logged. */
  readonly #unproven = new WeakSet<object>();
  #isTicking = false;
  /** The error of the last tick, so that it is logged only once. */
  #failure = "";

  constructor(options: ErasuresOptions, enqueue: KeyQueue) {
    this.#options = options;
    this.#enqueue = enqueue;
    this.#events = new KeyEventPublisher(options);
    this.#clock = new DelayClock(options, this.#kept);
    this.#console = new ErasureConsole(options, this.#kept, this.#clock);
    this.#receipts = new ErasureReceipts(options);
  }

  /** The shares on this disk that do not sign. */
  get kept(): KeptShare[] {
    return this.#console.list();
  }

  /** The number of kept shares for each cause. */
  get counts(): ReadonlyMap<string, number> {
    return this.#kept.tally.counts;
  }

  get disputed(): readonly DisputedShare[] {
    return this.#kept.tally.disputed;
  }

  /** The keys whose files differ from those of a key that simply signs, or is simply gone. */
  get unsettledKeys(): string[] {
    const { store, state, directory } = this.#options;
    const keys: string[] = [];
    for (const share of store.shares) if (!this.#isInUse(share)) keys.push(share.key);
    for (const { binding } of directory.held.values())
      if (!store.has(binding)) keys.push(binding.key);
    return [...keys, ...state.files.states.keys()];
  }

  /** Call this once THSM_KEY is read, and before the first `handle`. */
  async start(): Promise<void> {
    const { store, state, directory, log } = this.#options;
    // Nobody can revive a key that the history lacks, so its delay must not run.
    await state.discardDelays((dealing) => directory.entryOf(dealing) === undefined);
    this.#kept.setUnrecorded(await this.#findUnrecorded(store.shares));
    for (const { key } of this.#kept.unrecorded)
      log.warn(
        { event: "key-share-without-a-key-on-record", key },
        "THSM_KEY has no record of a key share that this node holds",
      );
    // An order to keep a share precedes the end of its delay. The next tick logs a failure, and counts no time meanwhile.
    await this.#takeOrders().catch(() => undefined);
  }

  /** Call this every second. It never rejects. */
  async tick(): Promise<void> {
    if (this.#isTicking) return;
    this.#isTicking = true;
    try {
      if (!this.#kept.isEmpty) await this.#takeOrders();
      for (const entry of this.#postponed) this.#handleLater(entry);
      this.#postponed.clear();
      await this.#reviewUnrecorded();
      for (const entry of await this.#clock.advance()) this.#handleLater(entry);
      await this.#console.show();
      this.#failure = "";
    } catch (error) {
      const text = describeError(error);
      if (text !== this.#failure)
        this.#options.log.error(
          { event: "cannot-manage-erasures", error: text },
          "cannot process pending erasures",
        );
      this.#failure = text;
    } finally {
      this.#isTicking = false;
    }
  }

  /** Does what is due for one dealing, within its key's queue. Returns false if the dealing is open or in use. */
  async handle(entry: KeyEntry): Promise<boolean> {
    const { store, state, onSuspended } = this.#options;
    if (store.has(entry.binding)) await this.#remember(entry);
    const erasure = this.#decide(entry);
    const { key, proposal } = entry.binding;
    if (erasure.when === "never") {
      this.#kept.removePending(entry);
      await state.setDelay(key, proposal);
      if (this.#receipts.hasGivenUp(entry)) await this.#reportMissing(entry);
      return false;
    }
    if (entry.state === "destroyed") await onSuspended(entry);
    if (!(await this.#options.vault.holds(entry.binding))) await this.#reportMissing(entry);
    else if (erasure.when === "now" || this.#clock.isDue(entry, erasure))
      await this.#eraseIfSafe(entry);
    else await this.#keep(entry, erasure);
    return true;
  }

  /** Writes to disk the facts that a later, truncated history must not undo. */
  async #remember(entry: KeyEntry): Promise<void> {
    const { active, state, vault } = this.#options;
    const { record, binding, dealing, party } = entry;
    const isNewlyActive =
      isShownActive(dealing, party) && !active.has(dealing.hash) && (await vault.holds(binding));
    await recordAbsences(active, dealing, isNewlyActive);
    if (isNewlyActive) {
      if (dealing.epoch > 0 && requiresRoundTags(dealing))
        await active.add(taggedDealingOf(binding.key));
      await active.add(dealing.hash);
    }
    if (record.isUndestroyable) await state.markUndestroyable(binding.key);
    const cancelled = cancelledDestructions(record);
    const last = cancelled.at(-1);
    if (last === undefined) return;
    if (!state.isClosed(binding.key, last)) await state.close(binding.key, cancelled);
    await this.#events.report(entry, { type: "closed", id: last });
  }

  #decide(entry: KeyEntry): Erasure {
    const { node, cluster, active, state, store, guardChecks } = this.#options;
    const { life, dealing, party, binding } = entry;
    const { record } = life;
    const key = record.keyId;
    return erasureOf({
      shown: { record, dealing, party },
      wasActive:
        active.has(dealing.hash) || (dealing.epoch === 0 && active.has(firstDealingOf(key))),
      isUnused: active.isUnused(dealing.hash),
      isUndestroyable:
        state.isUndestroyable(key) || record.isUndestroyable || guardChecks.appliesTo(entry),
      hasOtherGuard: guardChecks.disagreement(record) !== undefined,
      isClient: (client) => cluster.mayUse(client, record.proposal.token),
      isClosed: (id) => this.#isClosed(key, id),
      lacksShareOf: ({ parties, epoch, hash }) =>
        parties.includes(node) && !store.has({ key, epoch, proposal: hash }),
      // The proofs protect this node's share, so a node without one saves the arithmetic.
      isUnproven: (next) => store.has(binding) && !this.#isProven(next, dealing),
    });
  }

  /** Whether the cause `id` has been cancelled for good. The node's receipt also counts, because it outlives a loss of the node's files. */
  #isClosed(key: string, id: string): boolean {
    const { state, directory } = this.#options;
    return state.isClosed(key, id) || directory.hasPublished("closed", id);
  }

  #isProven(next: DealingRecord, replaced: DealingRecord): boolean {
    if (isProvenSuccessor(next, replaced)) return true;
    if (!hasProofs(next) || this.#unproven.has(next.proposal)) return false;
    // A dealer of an earlier release chooses a random base, which is no fault of the holders.
    if (!hasBindingBase(next, replaced)) return false;
    this.#unproven.add(next.proposal);
    const { key, epoch } = next.proposal;
    this.#options.log.error(
      { event: "invalid-confirmation", key, epoch, nodes: unprovenNodes(next) },
      "the holders of a new dealing have not all proved their shares of the key: do not erase the earlier shares",
    );
    return false;
  }

  /** Keeps a share that is not due: starts or discards its delay, and reports that once. */
  async #keep(entry: KeyEntry, erasure: PendingErasure): Promise<void> {
    const { state, destroyDelaySeconds: seconds, log } = this.#options;
    const { key, proposal } = entry.binding;
    const { when, cause, id } = erasure;
    const known = this.#kept.pending.get(entry);
    if (known?.id === id && known.when === when && known.cause === cause) return;
    if (when === "by-administrator") await state.setDelay(key, proposal);
    else if (state.msLeft(key, proposal, id) === undefined) await this.#clock.start(entry, id);
    const msLeft = state.msLeft(key, proposal, id);
    const secondsLeft = msLeft === undefined ? undefined : Math.ceil(msLeft / 1000);
    if (cause === "contradicted") {
      log.error(
        { event: "share-kept", key },
        "share kept: the key may have been active, but according to THSM_KEY and cluster.toml it never was",
      );
    } else if (this.#isClosed(key, id)) {
      await this.#events.report(entry, { type: "closed", id });
    } else {
      log.info({ event: "erasure-delayed", key, cause, secondsLeft }, "erasure delayed");
      // The delay may have started before the setting was changed.
      const length = secondsLeft === undefined ? {} : { seconds: Math.max(1, seconds) };
      await this.#events.report(entry, { type: "erasure-scheduled", id, ...length });
    }
    this.#kept.setPending(entry, erasure);
  }

  async #eraseIfSafe(entry: KeyEntry): Promise<void> {
    const { historyCheck, active } = this.#options;
    const mayHaveSigned = !active.isUnused(entry.dealing.hash);
    const isSafe =
      !this.#isStillRequested(entry) &&
      (mayHaveSigned ? await isCurrent(this.#options) : historyCheck.isIntact);
    // Reading THSM_KEY to its end may have revealed a revival.
    if (isSafe && this.#clock.isDue(entry, this.#decide(entry))) await this.#erase(entry);
    else this.#postponed.add(entry);
  }

  async #erase(entry: KeyEntry): Promise<void> {
    const { vault, state, active, onDead } = this.#options;
    const { key, epoch, proposal } = entry.binding;
    await onDead(entry);
    // Another key with this id may get the same file name, and its share must not pass for this one.
    if (epoch === 0) await active.remove(proposal);
    await vault.erase(entry.binding);
    this.#kept.removePending(entry);
    await state.setDelay(key, proposal);
    await this.#forget(key);
    // The key may have been revived during the erasure.
    const wasRevived = entry.state === "active" && entry.record.destructions.length > 0;
    await this.#receipts.publishIfOwed(entry, wasRevived);
  }

  /** Reports that the node has no share of this dealing. A file under its name is damaged, or belongs to another proposal. */
  async #reportMissing(entry: KeyEntry): Promise<void> {
    const { store, onDead } = this.#options;
    const { key } = entry.binding;
    this.#kept.removePending(entry);
    if (!store.has(entry.binding)) {
      if (entry.hasPublished("erase")) return;
      await onDead(entry);
    } else {
      if (!this.#kept.unrecorded.some((one) => one.key === key && one.proposal === undefined)) {
        this.#kept.setUnrecorded([...this.#kept.unrecorded, { key, proposal: undefined }]);
      }
      // A damaged file may still reveal most of the share.
      if (entry.hasPublished("accept")) return;
    }
    await this.#receipts.publishIfOwed(entry);
  }

  /** Whether requests that were in flight when a later dealing took over may still need this share. */
  #isStillRequested(entry: KeyEntry): boolean {
    if (entry.state !== "active" || !entry.isRetired) return false;
    const now = readMonotonic(this.#options);
    const since = this.#retiredAtMs.get(entry) ?? now;
    this.#retiredAtMs.set(entry, since);
    return now - entry.lastRequestMs < quietMs && now - since < this.#options.dealLifetimeMs;
  }

  #takeOrders(): Promise<void> {
    // The queue would only log a failure, and the order must stay until it has been carried out.
    return this.#console.takeOrders(
      (order) =>
        new Promise((resolve, reject) => {
          void this.#enqueue(order.key, () => this.#executeOrder(order).then(resolve, reject));
        }),
    );
  }

  /** Carries out an order, within its key's queue. It applies only to the share and the cause that the administrator saw. */
  async #executeOrder({ action, key, cause, id, entry }: ShareOrder): Promise<void> {
    const { directory, state, store, vault, log } = this.#options;
    if (action === "keep") {
      // Closing one cause would not do: a compromised client can revive the key and destroy it again.
      if (store.hasShareOf(key)) await state.markUndestroyable(key);
      if (cause !== "unrecorded") await state.close(key, [id]);
    } else if (cause === "unrecorded") {
      const named = this.#kept.unrecorded.filter(
        (share) => share.key === key && (share.proposal ?? "") === id,
      );
      for (const share of await this.#findUnrecorded(named)) {
        await this.#eraseFile(share);
        await this.#receipts.repeat(key);
      }
    } else if (entry !== undefined && (await vault.holds(entry.binding))) {
      const present = this.#decide(entry);
      if ("id" in present && present.id === id && present.cause === cause) await this.#erase(entry);
    }
    log.warn(
      { event: "administrator-order-carried-out", key, action },
      "carried out the node administrator's order to erase or keep a share",
    );
    const affected = entry ?? directory.find(key, 0);
    if (affected !== undefined && affected.party > 0) await this.handle(affected);
  }

  /** Looks for the records of the unrecorded shares again, because a recovery of the store brings them back. */
  async #reviewUnrecorded(): Promise<void> {
    if (this.#kept.unrecorded.length === 0 || !this.#options.historyCheck.isIntact) return;
    const left = await this.#findUnrecorded(this.#kept.unrecorded);
    if (left.length < this.#kept.unrecorded.length) this.#kept.setUnrecorded(left);
  }

  async #eraseFile(share: StoredShare): Promise<void> {
    const { key, proposal } = share;
    const epoch = proposal === undefined ? 0 : 1;
    await this.#options.vault.erase({ key, epoch, proposal: proposal ?? "" });
    this.#options.log.warn(
      { event: "unknown-share-erased", key },
      "erased an unrecorded share on the node administrator's order",
    );
    this.#kept.setUnrecorded(this.#kept.unrecorded.filter((one) => one !== share));
    await this.#forget(key);
  }

  async #findUnrecorded(shares: readonly StoredShare[]): Promise<StoredShare[]> {
    const found: StoredShare[] = [];
    for (const share of shares.filter((one) => !this.#isInUse(one))) {
      const entry = this.#findEntry(share);
      if (entry === undefined || !(await this.#options.vault.holds(entry.binding)))
        found.push(share);
    }
    return found;
  }

  #isInUse(share: StoredShare): boolean {
    const entry = this.#findEntry(share);
    return entry?.state === "active" && !entry.isRetired && this.#options.active.has(entry.hash);
  }

  #findEntry({ key, proposal }: StoredShare): KeyEntry | undefined {
    const { directory } = this.#options;
    return proposal === undefined ? directory.find(key, 0) : directory.entryOf(proposal);
  }

  /** Deletes a key's state with its last share; no other method does. It ignores what THSM_KEY shows, because a client can revive a destroyed key. */
  async #forget(key: string): Promise<void> {
    const { state, store, onLastErased } = this.#options;
    if (store.hasShareOf(key)) return;
    if (state.has(key)) await state.forget(key);
    await onLastErased?.(key);
  }

  #handleLater(entry: KeyEntry): void {
    void this.#enqueue(entry.binding.key, () => this.handle(entry));
  }
}
