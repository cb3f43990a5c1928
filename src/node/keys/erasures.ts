/**
 * @module Carries out what `erasureOf` decides: erases shares, runs the deletion delay, and obeys the node's
 * administrator. No other code removes a share.
 */
import { hash as digestOf } from "node:crypto";
import { describeError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { requiresRoundTags, type DealingRecord } from "../../keys/dealing.js";
import { cancelledDestructions } from "../../keys/destruction.js";
import { publicNumbersOf } from "../../keys/group-key.js";
import { publicKeyDer } from "../../keys/public-key.js";
import { hasJointReceipts } from "../../keys/key-record.js";
import {
  hasProofs,
  isProvenSuccessor,
  hasBindingBase,
  unprovenNodes,
} from "../../keys/settlement.js";
import type { Logger } from "../../log.js";
import { maxListedDealings } from "../../streams/wire/joint.js";
import type { Vault, ShareIndex, StoredShare } from "../vault/index.js";
import type { KeptShare } from "../../approvals/requests.js";
import { Mailbox } from "../../approvals/mailbox.js";
import { hasExpired, sharesIn, type Verdict } from "../../approvals/verdict.js";
import {
  firstDealingOf,
  recordAbsences,
  taggedDealingOf,
  type ActiveDealings,
} from "./active-dealings.js";
import { erasureOf, isShownActive, type Erasure, type PendingErasure } from "./erasure-rule.js";
import type { ErasureState } from "./erasure-state.js";
import type { GuardChecks } from "./guard-checks.js";
import type { Inventory } from "./inventory.js";
import type { KeyDirectory, KeyEntry } from "./key-directory.js";
import { KeyEventPublisher, type KeyEventPublisherOptions } from "./event-publisher.js";
import { countEveryMs, isCurrent, longestCountMs, saveEveryMs, type WaitOptions } from "./waits.js";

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
export type KeyQueue = (key: string, step: () => Promise<unknown>) => Promise<void>;

export type DisputedShare = Pick<KeptShare, "key" | "dealing" | "cause">;

export class Erasures {
  readonly #options: ErasuresOptions;
  readonly #enqueue: KeyQueue;
  readonly #events: KeyEventPublisher;
  readonly #mailbox: Mailbox<"erasure">;
  readonly #monotonic: () => number;
  readonly #pending = new Map<KeyEntry, PendingErasure>();
  #unrecorded: readonly StoredShare[] = [];
  /** Shares to erase as soon as they are no longer requested and the audit log is intact. */
  readonly #postponed = new Set<KeyEntry>();
  readonly #retiredAtMs = new WeakMap<KeyEntry, number>();
  /** Of the pending shares. Their records may be packed. */
  readonly #fingerprints = new WeakMap<KeyEntry, { epoch: number; publicKey: string }>();
  /** Derived from the kept shares, and discarded when they change. */
  #tally: { counts: Map<string, number>; disputed: DisputedShare[] } | undefined;
  /** No delay ends before this value of `countedMs`. */
  #nextDueMs = 0;
  /** The records of the dealings whose invalid proofs have been logged. */
  readonly #unproven = new WeakSet<object>();
  #countedAtMs: number;
  #savedMs: number;
  #isShown = false;
  #isTicking = false;
  #failure = "";

  constructor(options: ErasuresOptions, enqueue: KeyQueue) {
    this.#options = options;
    this.#enqueue = enqueue;
    this.#events = new KeyEventPublisher(options);
    this.#mailbox = new Mailbox(options.dataDir, "erasure", options.log);
    this.#monotonic = options.monotonic ?? (() => performance.now());
    this.#countedAtMs = this.#monotonic();
    this.#savedMs = options.state.countedMs;
  }

  /** The shares on this disk that do not sign. */
  get kept(): KeptShare[] {
    const recorded = [...this.#pending].map(([entry, erasure]) => this.#describe(entry, erasure));
    const unrecorded = this.disputed.flatMap((one) =>
      one.cause === "unrecorded" ? { ...one, id: one.dealing } : [],
    );
    return [...recorded, ...unrecorded];
  }

  /** Cause → how many of `kept` have it. */
  get counts(): ReadonlyMap<string, number> {
    return this.#tallied.counts;
  }

  get disputed(): readonly DisputedShare[] {
    return this.#tallied.disputed;
  }

  /** The keys whose files differ from those of a key that simply signs, or is simply gone. */
  get unsettledKeys(): string[] {
    const { store, state, directory } = this.#options;
    const missing = [...directory.held.values()].filter(({ binding }) => !store.has(binding));
    return [
      ...store.shares.flatMap((share) => (this.#isInUse(share) ? [] : share.key)),
      ...missing.map(({ binding }) => binding.key),
      ...state.files.states.keys(),
    ];
  }

  get #tallied(): { counts: Map<string, number>; disputed: DisputedShare[] } {
    if (this.#tally !== undefined) return this.#tally;
    const counts = new Map([
      ["destroyed", 0],
      ["unrecorded", this.#unrecorded.length],
    ]);
    const disputed = this.#unrecorded.map(({ key, proposal = "" }): DisputedShare => {
      return { key, dealing: proposal, cause: "unrecorded" };
    });
    for (const [{ life, hash }, { cause }] of this.#pending) {
      counts.set(cause, (counts.get(cause) ?? 0) + 1);
      if (cause === "contradicted")
        disputed.push({ key: life.summary.keyId, dealing: hash, cause });
    }
    return (this.#tally = { counts, disputed });
  }

  /** Call this once THSM_KEY is read, and before the first `handle`. */
  async start(): Promise<void> {
    const { store, state, directory, log } = this.#options;
    // Nobody can revive a key that the history lacks, so its delay must not run.
    await state.discardDelays((dealing) => directory.entryOf(dealing) === undefined);
    this.#setUnrecorded(await this.#withoutRecord(store.shares));
    for (const { key } of this.#unrecorded)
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
      if (this.#pending.size + this.#unrecorded.length > 0) {
        await this.#takeOrders();
      }
      for (const entry of this.#postponed) this.#handleLater(entry);
      this.#postponed.clear();
      await this.#reviewUnrecorded();
      await this.#count();
      await this.#show();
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
    const erasure = this.#erasureOf(entry);
    const { key, proposal } = entry.binding;
    if (erasure.when === "never") {
      this.#setPending(entry, undefined);
      await state.setDelay(key, proposal);
      if (this.#hasGivenUp(entry)) await this.#reportMissing(entry);
      return false;
    }
    if (entry.state === "destroyed") await onSuspended(entry);
    if (!(await this.#options.vault.holds(entry.binding))) await this.#reportMissing(entry);
    else if (erasure.when === "now" || this.#isDue(entry, erasure)) await this.#eraseIfSafe(entry);
    else await this.#keep(entry, erasure);
    return true;
  }

  /**
   * Whether THSM_KEY relies on a share that this node erased while a truncated history lacked its activation. Only
   * the node's receipt lets the key fall back to the earlier shares, which all nodes keep until this one
   * confirms.
   */
  #hasGivenUp(entry: KeyEntry): boolean {
    const { binding, dealing } = entry;
    const { store, active } = this.#options;
    const isAwaited =
      dealing.state === "active" && dealing.epoch > 0 && !entry.hasPublished("confirm");
    return isAwaited && !store.has(binding) && !active.has(dealing.hash);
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

  #erasureOf(entry: KeyEntry): Erasure {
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

  /** The node's receipt also counts, because it outlives a loss of the node's files. */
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

  #isDue(entry: KeyEntry, erasure: Erasure): boolean {
    return this.#msLeft(entry, erasure) <= 0;
  }

  #msLeft({ life, hash }: KeyEntry, erasure: Erasure): number {
    if (erasure.when !== "after-delay") return erasure.when === "now" ? 0 : Infinity;
    const { state, destroyDelaySeconds } = this.#options;
    return state.msLeft(life.summary.keyId, hash, erasure.id) ?? 1000 * destroyDelaySeconds;
  }

  async #keep(entry: KeyEntry, erasure: PendingErasure): Promise<void> {
    const { state, destroyDelaySeconds: seconds, log } = this.#options;
    const { key, proposal } = entry.binding;
    const { when, cause, id } = erasure;
    const known = this.#pending.get(entry);
    if (known?.id === id && known.when === when && known.cause === cause) return;
    if (when === "by-administrator") await state.setDelay(key, proposal);
    else if (state.msLeft(key, proposal, id) === undefined) {
      // Time that has not been counted yet lies before this delay.
      if (!this.#hasDelays) this.#countedAtMs = this.#monotonic();
      const uncounted = Math.min(this.#monotonic() - this.#countedAtMs, longestCountMs);
      await state.setDelay(key, proposal, { id, ms: seconds * 1000 + uncounted });
    }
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
    this.#setPending(entry, erasure);
  }

  async #eraseIfSafe(entry: KeyEntry): Promise<void> {
    const { historyCheck, active } = this.#options;
    const mayHaveSigned = !active.isUnused(entry.dealing.hash);
    const isSafe =
      !this.#isStillRequested(entry) &&
      (mayHaveSigned ? await isCurrent(this.#options) : historyCheck.isIntact);
    // Reading THSM_KEY to its end may have revealed a revival.
    if (isSafe && this.#isDue(entry, this.#erasureOf(entry))) await this.#erase(entry);
    else this.#postponed.add(entry);
  }

  async #erase(entry: KeyEntry): Promise<void> {
    const { vault, state, active, onDead } = this.#options;
    const { key, epoch, proposal } = entry.binding;
    await onDead(entry);
    // Another key with this id may get the same file name, and its share must not pass for this one.
    if (epoch === 0) await active.remove(proposal);
    await vault.erase(entry.binding);
    this.#setPending(entry, undefined);
    await state.setDelay(key, proposal);
    await this.#forget(key);
    // The key may have been revived during the erasure.
    await this.#reportErased(
      entry,
      entry.state === "active" && entry.record.destructions.length > 0,
    );
  }

  /** The node has no share of this dealing. A file under its name is damaged, or belongs to another proposal. */
  async #reportMissing(entry: KeyEntry): Promise<void> {
    const { store, onDead } = this.#options;
    const { key } = entry.binding;
    this.#setPending(entry, undefined);
    if (!store.has(entry.binding)) {
      if (entry.hasPublished("erase")) return;
      await onDead(entry);
    } else {
      if (!this.#unrecorded.some((one) => one.key === key && one.proposal === undefined)) {
        this.#setUnrecorded([...this.#unrecorded, { key, proposal: undefined }]);
      }
      // A damaged file may still reveal most of the share.
      if (entry.hasPublished("accept")) return;
    }
    await this.#reportErased(entry);
  }

  async #reportErased(entry: KeyEntry, hasJustErased = false): Promise<void> {
    // A node that rejected the dealing before it held a share owes no receipt.
    const isGone = entry.isWithdrawn || hasJustErased || this.#hasGivenUp(entry);
    const isOwed = entry.isDead || (entry.hasPublished("accept") && isGone);
    if (isOwed && !entry.hasPublished("erase")) await this.#publishReceipt(entry);
  }

  /** No receipt counts while the node has an unrecorded share. Call this when such a share is erased. */
  async #repeatReceipts(key: string): Promise<void> {
    for (const entry of this.#options.directory.entriesOf(key)) {
      const wasDue = entry.hasPublished("erase") || (entry.isRetired && entry.party > 0);
      const isOpen = wasDue && !entry.dealing.erased.has(entry.party);
      if (isOpen && entry.isDead && !this.#options.store.has(entry.binding))
        await this.#publishReceipt(entry);
    }
  }

  async #publishReceipt(entry: KeyEntry): Promise<void> {
    const listsShares = hasJointReceipts(entry.life.record, entry.dealing);
    const holds = this.#held(entry);
    // The rules refuse a list with an unrecorded share. A receipt without a list must not hide that share either.
    const isHiding = holds.some((hash) => this.#options.directory.entryOf(hash) === undefined);
    if (!listsShares && isHiding && entry.isRetired && entry.state === "active") return;
    await this.#events.publish(entry, "erase", listsShares ? { holds } : {});
  }

  /** Dealings that THSM_KEY does not show come first, so that the limit cannot hide them. */
  #held({ binding }: KeyEntry): string[] {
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

  /** Whether requests that were in flight when a later dealing took over may still need this share. */
  #isStillRequested(entry: KeyEntry): boolean {
    if (entry.state !== "active" || !entry.isRetired) return false;
    const now = this.#monotonic();
    const since = this.#retiredAtMs.get(entry) ?? now;
    this.#retiredAtMs.set(entry, since);
    return now - entry.lastRequestMs < quietMs && now - since < this.#options.dealLifetimeMs;
  }

  get #hasDelays(): boolean {
    for (const { when } of this.#pending.values()) if (when === "after-delay") return true;
    return false;
  }

  /** A delay advances only while a revival could have reached this node. */
  async #count(): Promise<void> {
    const { state } = this.#options;
    const now = this.#monotonic();
    const passed = now - this.#countedAtMs;
    if (passed < countEveryMs || !this.#hasDelays) return;
    const counts = await isCurrent(this.#options);
    this.#countedAtMs = now;
    if (!counts) return;
    state.countedMs += Math.min(passed, longestCountMs);
    if (state.countedMs - this.#savedMs >= saveEveryMs) {
      await state.saveCounted();
      this.#savedMs = state.countedMs;
      this.#isShown = false;
    }
    if (state.countedMs < this.#nextDueMs) return;
    this.#nextDueMs = Infinity;
    for (const [entry, erasure] of this.#pending) {
      const msLeft = this.#msLeft(entry, erasure);
      if (msLeft <= 0) this.#handleLater(entry);
      this.#nextDueMs = Math.min(this.#nextDueMs, state.countedMs + msLeft);
    }
  }

  async #takeOrders(): Promise<void> {
    for await (const [key, order] of this.#mailbox.read()) {
      if (hasExpired(order, this.#options.now())) this.#mailbox.refuse(key, "it has expired");
      else await this.#executeOrder(order);
      await this.#mailbox.forgetUnlessReplaced(order);
    }
  }

  /** An order applies only to the shares and causes that the administrator saw. */
  async #executeOrder(order: Verdict): Promise<void> {
    const action = order.action === "approve" ? "erase" : "keep";
    const { directory, state, store, inventory, log } = this.#options;
    // The order may be older than the loss, and part of what was reverted.
    if (action === "erase" && inventory.refusal !== undefined) return;
    for (const { key, dealing, cause, id } of sharesIn(order)) {
      const entry = directory.entryOf(dealing);
      if (entry !== undefined && entry.binding.key !== key && cause !== "unrecorded") {
        this.#mailbox.refuse(key, "it covers a share of another key");
        continue;
      }
      const step = async (): Promise<void> => {
        if (action === "keep") {
          // Closing one cause would not do: a compromised client can revive the key and destroy it again.
          if (store.hasShareOf(key)) await state.markUndestroyable(key);
          if (cause !== "unrecorded") await state.close(key, [id]);
        } else if (cause === "unrecorded") {
          const named = (one: StoredShare): boolean =>
            one.key === key && (one.proposal ?? "") === id;
          for (const one of await this.#withoutRecord(this.#unrecorded.filter(named))) {
            await this.#eraseFile(one);
            await this.#repeatReceipts(key);
          }
        } else if (entry !== undefined && (await this.#options.vault.holds(entry.binding))) {
          const now = this.#erasureOf(entry);
          if ("id" in now && now.id === id && now.cause === cause) await this.#erase(entry);
        }
        log.warn(
          { event: "administrator-order-carried-out", key, action },
          "carried out the node administrator's order to erase or keep a share",
        );
        const affected = entry ?? directory.find(key, 0);
        if (affected !== undefined && affected.party > 0) await this.handle(affected);
      };
      // The queue would only log a failure, and the order must stay until it has been carried out.
      await new Promise(
        (resolve, reject) => void this.#enqueue(key, () => step().then(resolve, reject)),
      );
    }
    await this.#show();
  }

  /** A recovery of the store brings their records back. */
  async #reviewUnrecorded(): Promise<void> {
    if (this.#unrecorded.length === 0 || !this.#options.historyCheck.isIntact) return;
    const left = await this.#withoutRecord(this.#unrecorded);
    if (left.length < this.#unrecorded.length) this.#setUnrecorded(left);
  }

  async #eraseFile(share: StoredShare): Promise<void> {
    const { key, proposal } = share;
    const epoch = proposal === undefined ? 0 : 1;
    await this.#options.vault.erase({ key, epoch, proposal: proposal ?? "" });
    this.#options.log.warn(
      { event: "unknown-share-erased", key },
      "erased an unrecorded share on the node administrator's order",
    );
    this.#setUnrecorded(this.#unrecorded.filter((one) => one !== share));
    await this.#forget(key);
  }

  async #withoutRecord(shares: readonly StoredShare[]): Promise<StoredShare[]> {
    const found: StoredShare[] = [];
    for (const share of shares.filter((one) => !this.#isInUse(one))) {
      const entry = this.#entryOf(share);
      if (entry === undefined || !(await this.#options.vault.holds(entry.binding)))
        found.push(share);
    }
    return found;
  }

  #isInUse(share: StoredShare): boolean {
    const entry = this.#entryOf(share);
    return entry?.state === "active" && !entry.isRetired && this.#options.active.has(entry.hash);
  }

  #entryOf({ key, proposal }: StoredShare): KeyEntry | undefined {
    const { directory } = this.#options;
    return proposal === undefined ? directory.find(key, 0) : directory.entryOf(proposal);
  }

  /** Only this method deletes a key's state. It ignores what THSM_KEY shows, because a client can revive a destroyed key. */
  async #forget(key: string): Promise<void> {
    const { state, store, onLastErased } = this.#options;
    if (store.hasShareOf(key)) return;
    if (state.has(key)) await state.forget(key);
    await onLastErased?.(key);
  }

  /** While the history is in doubt, the shares that sign look unrecorded. The console must not offer them. */
  async #show(): Promise<void> {
    if (this.#isShown || !this.#options.historyCheck.isIntact) return;
    this.#isShown = true;
    await this.#mailbox.show({ shares: this.kept }).catch((error: unknown) => {
      this.#isShown = false;
      throw error;
    });
  }

  #describe(entry: KeyEntry, { when, cause, id }: PendingErasure): KeptShare {
    const [{ keyId: key, label }, dealing] = [entry.life.summary, entry.hash];
    const known = this.#fingerprints.get(entry) ?? {
      epoch: entry.dealing.epoch,
      publicKey: digestOf("sha256", publicKeyDer(publicNumbersOf(entry.key())), "hex"),
    };
    this.#fingerprints.set(entry, known);
    const msLeft =
      when === "after-delay" ? this.#options.state.msLeft(key, dealing, id) : undefined;
    const left = msLeft === undefined ? {} : { secondsLeft: Math.max(0, Math.ceil(msLeft / 1000)) };
    return { key, dealing, cause, id, label, ...known, ...left };
  }

  #handleLater(entry: KeyEntry): void {
    void this.#enqueue(entry.binding.key, () => this.handle(entry));
  }

  #setPending(entry: KeyEntry, erasure: PendingErasure | undefined): void {
    if (erasure !== undefined) this.#pending.set(entry, erasure);
    else if (this.#pending.delete(entry)) this.#fingerprints.delete(entry);
    else return;
    [this.#isShown, this.#tally, this.#nextDueMs] = [false, undefined, 0];
  }

  #setUnrecorded(shares: readonly StoredShare[]): void {
    this.#unrecorded = shares;
    [this.#isShown, this.#tally] = [false, undefined];
  }
}
