/**
 * @module Decides when this node accepts a new guard, stores vetoes, and publishes the receipts for both. What other nodes
 * say replaces neither this node's wait nor its administrator's approval.
 */
import { formatStatement } from "../../keys/ceremony/statement-text.js";
import type { Cluster } from "../../identity/cluster.js";
import { eraseDrafts, syncDirectory } from "../../identity/secret-file.js";
import { guardInForce, guardsOf } from "../../keys/guard-record.js";
import { changesOnlyNodes, vetoDigest } from "../../keys/guard-succession.js";
import { findConfirmers } from "../../keys/guard-terms.js";
import { dealingWith, type KeyRecord } from "../../keys/key-record.js";
import { unconfirmedNodes } from "../../keys/settlement.js";
import type { GuardRecord } from "../../keys/statement-record.js";
import { whyNotRetired } from "../../keys/survivors.js";
import type { StepEvent } from "../../streams/wire/keys.js";
import type { ShareIndex } from "../vault/index.js";
import type { ShownGuard } from "../../identity/approvals/requests.js";
import { locateMailbox, Mailbox } from "../../identity/approvals/mailbox.js";
import { hasExpired, type Verdict } from "../../identity/approvals/verdict.js";
import { requestLifetimeMs } from "../../identity/approvals.js";
import { KeyEventPublisher, type KeyEventPublisherOptions } from "./event-publisher.js";
import type { GuardState } from "./guard-state.js";
import type { KeyDirectory } from "./key-directory.js";
import type { KeyLog } from "./key-log.js";
import { hides } from "./state-code.js";
import {
  countEveryMs,
  isCurrent,
  longestCountMs,
  readMonotonic,
  saveEveryMs,
  type WaitOptions,
} from "./waits.js";
import type { Fields } from "../../streams/wire/written.js";
import type { GuardContinued } from "../../streams/wire/guards.js";

interface GuardsOptions extends KeyEventPublisherOptions, WaitOptions {
  readonly cluster: Pick<Cluster, "name" | "find" | "roster">;
  readonly directory: KeyDirectory;
  readonly store: Pick<ShareIndex, "has" | "hasShareOf">;
  readonly keyLog: Pick<KeyLog, "sync">;
  readonly dataDir: string;
}

/** A guard that this node may come to store. */
interface Wait {
  guard: GuardRecord;
  countedMs: number;
  savedMs: number;
  /** When time was last counted, by the monotonic clock. */
  atMs: number;
}

export class Guards {
  readonly #options: GuardsOptions;
  readonly #state: GuardState;
  readonly #mailbox: Mailbox<"guard">;
  readonly #events: KeyEventPublisher;
  /** The guards that wait for their turn, by key id. A key without a wait has no entry. */
  readonly #waits = new Map<string, Wait[]>();
  /** Keys whose last step did not finish. */
  readonly #unfinished = new Set<string>();
  #verdicts: ReadonlyMap<string, Verdict> = new Map();
  #isUpdating = false;
  #isConsoleEmpty = false;

  private constructor(state: GuardState, mailbox: Mailbox<"guard">, options: GuardsOptions) {
    this.#state = state;
    this.#mailbox = mailbox;
    this.#options = options;
    this.#events = new KeyEventPublisher(options);
  }

  static async open(state: GuardState, options: GuardsOptions): Promise<Guards> {
    const { dataDir, log } = options;
    const mailbox = await new Mailbox(dataDir, "guard", log).open();
    const directory = locateMailbox(dataDir, "guard");
    for (const key of state.keys) await eraseDrafts(directory, `${key}.state`);
    // A killed process may have renamed a state file without syncing, and this one would publish its receipt.
    await syncDirectory(directory);
    await syncDirectory(dataDir);
    return new Guards(state, mailbox, options);
  }

  /** The keys that need a step at the next tick. */
  get dueKeys(): string[] {
    return [...this.#waits.keys(), ...this.#unfinished];
  }

  /** Authority → how many guards this node has seen and not stored. */
  get counts(): ReadonlyMap<string, number> {
    const all = [...this.#waits.values()].flat();
    const count = (authority: string): number =>
      all.filter(({ guard }) => guard.statement.authority === authority).length;
    return new Map(["approvers", "administrators"].map((one) => [one, count(one)]));
  }

  concerns({ keyId, statements }: KeyRecord): boolean {
    return statements.length > 0 || this.#state.has(keyId);
  }

  /** Does what is due, within the key's queue. Returns whether the stored guard has changed. */
  async advance(key: string): Promise<boolean> {
    const record = this.#findRecord(key);
    if (record === undefined ? !this.#state.has(key) : !this.concerns(record)) return false;
    const before = this.#state.of(key).text;
    this.#unfinished.add(key);
    const { directory, cluster, node } = this.#options;
    // The events of a new node count only after its roster.
    if ((directory.rosters.inForce ?? cluster).find("node", node) === undefined) return false;
    if (record !== undefined) {
      await this.#closeVetoed(record);
      await this.#reportNoShare(record);
      await this.#dropIfRestored(record);
      await this.#reportRejected(record);
    }
    await this.#accept(key);
    await this.#reportStored(key);
    this.#unfinished.delete(key);
    return this.#state.of(key).text !== before;
  }

  /** Reads the verdicts, and shows the waits. All keys share the console, so this runs in no key's queue. */
  async updateConsole(): Promise<void> {
    if (this.#isUpdating || (this.#isConsoleEmpty && this.#waits.size === 0)) return;
    this.#isUpdating = true;
    try {
      const verdicts = await this.#mailbox.verdicts();
      const waits = [...this.#waits.values()].flat();
      const isShown = (id: string): boolean => waits.some(({ guard }) => guard.id === id);
      this.#verdicts = new Map([...verdicts].filter(([id]) => isShown(id)));
      // A rejection stays, or the broker could clear it by hiding the guard for a moment.
      for (const [id, { action }] of verdicts)
        if (action === "approve" && !isShown(id)) await this.#mailbox.forget(id);
      await this.#mailbox.show({ version: 1, guards: waits.map((wait) => this.#describe(wait)) });
      this.#isConsoleEmpty = waits.length === 0;
    } finally {
      this.#isUpdating = false;
    }
  }

  /** A veto needs no trust in the history, because the statement names the guard whose approver signed it. */
  async #closeVetoed(record: KeyRecord): Promise<void> {
    const key = record.keyId;
    const { bound } = this.#state.of(key);
    // If the broker has shown this node a history in which the vetoed guard came into force, a receipt would be untrue.
    const vetoed = record.vetoes.filter(
      ({ id, hash }) => hash !== undefined && !bound.includes(id),
    );
    await this.#close(
      key,
      vetoed.map(({ id }) => id),
    );
    for (const { id, hash = "" } of vetoed)
      await this.#publishOnce("statement-closed", key, { id, hash });
  }

  /** Reports that this node has no share, and so cannot verify a guard. Its receipt promises that it takes no share under an earlier one. */
  async #reportNoShare(record: KeyRecord): Promise<void> {
    const guard = guardInForce(record);
    if (guard === undefined || this.#options.store.hasShareOf(record.keyId)) return;
    const named = guardsOf(record).map(({ statement }) => statement.guard);
    const ended = guardsOf(record).flatMap(({ id, state }) => (state === "replaced" ? id : []));
    await this.#close(
      record.keyId,
      [record.hash, ...named, ...ended].filter((id) => id !== guard.id),
    );
    await this.#publishOnce("guard-bound", record.keyId, guard);
  }

  async #close(key: string, ids: readonly string[]): Promise<void> {
    await this.#state.update(key, {
      closed: [...new Set([...this.#state.of(key).closed, ...ids])],
    });
  }

  /** Drops the guard of a key that its custodians have restored. The key is then locked, and its next guard has no wait. */
  async #dropIfRestored(record: KeyRecord): Promise<void> {
    const key = record.keyId;
    const dealing = dealingWith(record, record.guardId);
    if (dealing === undefined || !this.#state.of(key).restored.includes(dealing.hash)) return;
    const hasShare = this.#options.store.has({ key, epoch: dealing.epoch, proposal: dealing.hash });
    if (!hasShare || unconfirmedNodes(dealing).length > 0) return;
    await this.#state.update(key, { text: "", restored: [], waited: [] });
    this.#options.log.warn(
      { event: "restored-key-locked", key },
      "the restored key is locked until it has a new guard",
    );
  }

  async #accept(key: string): Promise<void> {
    const isCountDue = (wait: Wait): boolean => {
      const leftMs = this.#leftMs(wait);
      return (
        leftMs > 0 && readMonotonic(this.#options) - wait.atMs >= Math.min(countEveryMs, leftMs)
      );
    };
    if (!(await this.#followWaits(key)).some((wait) => isCountDue(wait) || this.#isDue(wait)))
      return;
    const now = readMonotonic(this.#options);
    const counts = await isCurrent(this.#options);
    for (const wait of this.#waits.get(key) ?? []) {
      if (counts) wait.countedMs += Math.min(now - wait.atMs, longestCountMs);
      wait.atMs = now;
    }
    if (!counts) return;
    // The administrator may just have rejected the guard, and the stream's end may hold a veto.
    this.#verdicts = await this.#mailbox.verdicts();
    const due = (await this.#followWaits(key)).filter((wait) => this.#isDue(wait));
    const decided = due.findLast(({ guard }) => guard.state !== "pending");
    if (decided !== undefined) await this.#store(decided.guard);
    else for (const { guard } of due) await this.#confirm(key, guard);
  }

  /** A new holder honours earlier approvals only in a history that has the vetoes to which the present ones attest. */
  async #confirm(key: string, guard: GuardRecord): Promise<void> {
    const record = this.#findRecord(key);
    const isMove = record !== undefined && changesOnlyNodes(record, guard.statement);
    if (isMove && !this.#needsApproval(guard) && !hides(record, this.#state.of(key)))
      await this.#publishOnce("guard-continued", key, guard, { vetoes: vetoDigest(record) });
    await this.#publishOnce("guard-confirmed", key, guard);
  }

  async #store(guard: GuardRecord): Promise<void> {
    const { id, statement } = guard;
    const key = statement.keyId;
    const { bound, restored } = this.#state.of(key);
    const { action, time } = this.#verdictOn(guard) ?? {};
    // A stored verdict without a time is from release 0.3.0, whose console did not say that an approval covers the move.
    const coversMove = statement.move !== undefined && action === "approve" && time !== undefined;
    const base = this.#findRecord(key)?.dealing.hash;
    const expiry = Math.floor(this.#options.now()) + requestLifetimeMs;
    // The events that justify the guard must outlive the NATS store.
    await this.#options.keyLog.sync();
    await this.#state.setApprovedMove(
      key,
      coversMove && base !== undefined ? `${id} ${base} ${expiry}` : "",
    );
    await this.#state.update(key, {
      needsGuard: true,
      text: formatStatement(statement),
      bound: [...new Set([...bound, id])],
      restored: this.#needsApproval(guard) ? [] : restored,
      waited: [],
    });
    this.#waits.delete(key);
    this.#options.log.info(
      { event: "guard-stored", key, guard: id },
      "stored a new guard of the key",
    );
    // An approval counts once. After a rollback it would otherwise bring this guard back.
    await this.#mailbox.forget(id);
    await this.#followWaits(key);
  }

  /** A rollback can make a vetoed guard pending again. No console shows it, so the node rejects it by itself. */
  async #reportRejected(record: KeyRecord): Promise<void> {
    const { closed } = this.#state.of(record.keyId);
    for (const guard of guardsOf(record).filter(({ state }) => state === "pending")) {
      const isRejected = this.#verdictOn(guard)?.action === "reject" || closed.includes(guard.id);
      if (isRejected && findConfirmers(record, guard.statement).nodes.includes(this.#options.node))
        await this.#publishOnce("guard-rejected", record.keyId, guard);
    }
  }

  /** Reports the stored guard, which may have been submitted again after a rollback of THSM_KEY. */
  async #reportStored(key: string): Promise<void> {
    const record = this.#findRecord(key);
    const stored =
      record && guardsOf(record).find(({ id }) => id === this.#state.of(key).guard?.id);
    if (stored?.state === "in-force" && this.#options.store.hasShareOf(key))
      await this.#publishOnce("guard-bound", key, stored);
    if (stored?.state === "pending" && this.#mayConfirm(stored))
      await this.#publishOnce("guard-confirmed", key, stored);
  }

  /** Starts a wait for each new guard, discards those whose guard has ended or left the history, and saves the others. */
  async #followWaits(key: string): Promise<Wait[]> {
    const { waited } = this.#state.of(key);
    const waits = this.#candidates(key).map((guard) => {
      const known = this.#waits.get(key)?.find((one) => one.guard.id === guard.id);
      if (known !== undefined) return Object.assign(known, { guard });
      const savedMs = Number(waited.find((one) => one.startsWith(guard.id))?.split(" ")[1] ?? 0);
      const wait = { guard, countedMs: savedMs, savedMs, atMs: readMonotonic(this.#options) };
      const { client, needsApproval, secondsLeft } = this.#describe(wait);
      this.#options.log.warn(
        { event: "guard-pending", key, client, needsApproval, secondsLeft },
        "a new guard of the key is pending: review it with thsm node approve",
      );
      return wait;
    });
    if (waits.length === 0) this.#waits.delete(key);
    else this.#waits.set(key, waits);
    for (const wait of waits) {
      const isOver = wait.savedMs < this.#delayMs(wait) && this.#leftMs(wait) <= 0;
      if (isOver || wait.countedMs - wait.savedMs >= saveEveryMs)
        wait.savedMs = Math.floor(wait.countedMs);
    }
    const saved = waits.filter(({ savedMs }) => savedMs > 0);
    await this.#state.update(key, {
      waited: saved.map(({ guard, savedMs }) => `${guard.id} ${savedMs}`),
    });
    return waits;
  }

  /** A node that was offline takes the guards that it has missed one at a time. */
  #candidates(key: string): GuardRecord[] {
    const { cluster, store } = this.#options;
    const record = this.#findRecord(key);
    if (record === undefined || !store.hasShareOf(key)) return [];
    const { guard: stored, closed } = this.#state.of(key);
    return guardsOf(record).filter(({ id, state, statement }) => {
      const isMissed =
        state === "replaced" &&
        statement.guard === stored?.id &&
        statement.authority === "approvers";
      const isOffered = state === "pending" || state === "in-force" || isMissed;
      return (
        isOffered && id !== stored?.id && !closed.includes(id) && statement.cluster === cluster.name
      );
    });
  }

  /** Whether this node's administrator must approve the guard. Only the approvers of the stored guard can replace it without that. */
  #needsApproval({ statement }: GuardRecord): boolean {
    const stored = this.#state.of(statement.keyId).guard;
    return statement.authority === "administrators" || statement.guard !== stored?.id;
  }

  #delayMs({ guard }: Pick<Wait, "guard">): number {
    return 1000 * (this.#state.of(guard.statement.keyId).guard?.statement.delay ?? 0);
  }

  #leftMs(wait: Wait): number {
    return this.#delayMs(wait) - wait.countedMs;
  }

  /** An approval must outlast the delay, so its lifetime is longer by that. */
  #verdictOn(guard: GuardRecord): Verdict | undefined {
    const verdict = this.#verdicts.get(guard.id);
    const now = this.#options.now() - this.#delayMs({ guard });
    // The other nodes rely on a confirmation, so the node must still store the guard, however late they decide.
    const isSigned = this.#options.directory.hasPublished("guard-confirmed", guard.hash);
    return verdict === undefined || (!isSigned && hasExpired(verdict, now)) ? undefined : verdict;
  }

  /** Whether the node should now confirm or store the guard. */
  #isDue(wait: Wait): boolean {
    const { guard } = wait;
    const verdict = this.#verdictOn(guard)?.action;
    if (verdict === "reject" || (guard.state === "pending" && !this.#mayConfirm(guard)))
      return false;
    const isApproved = verdict === "approve";
    const isOver = this.#leftMs(wait) <= 0;
    return this.#needsApproval(guard) ? isApproved && isOver : isApproved || isOver;
  }

  #mayConfirm({ hash, statement }: GuardRecord): boolean {
    const { cluster, directory, node } = this.#options;
    const record = this.#findRecord(statement.keyId);
    if (record === undefined) return false;
    const { nodes, isEarlier } = findConfirmers(record, statement);
    // Fewer than k holders must not overrule one that still serves.
    const survivors = isEarlier ? undefined : statement.move?.survivors;
    if (survivors && whyNotRetired(cluster, record.dealing, survivors) !== undefined) return false;
    return nodes.includes(node) && !directory.hasPublished("guard-confirmed", hash);
  }

  async #publishOnce(
    type: StepEvent<"receipt">["type"],
    key: string,
    { id, hash }: Pick<GuardRecord, "id" | "hash">,
    more: Fields<Pick<GuardContinued, "vetoes">> = {},
  ): Promise<void> {
    if (!this.#options.directory.hasPublished(type, hash))
      await this.#events.publishStep(type, key, hash, { statement: id, ...more });
  }

  #describe(wait: Wait): ShownGuard {
    const { statement, client } = wait.guard;
    const seconds = Math.max(0, Math.ceil(this.#leftMs(wait) / 1000));
    return {
      text: formatStatement(statement),
      present: this.#state.of(statement.keyId).text,
      label: this.#findRecord(statement.keyId)?.label ?? "",
      client,
      needsApproval: this.#needsApproval(wait.guard),
      // Rounded, so that the file is not rewritten every few seconds for days.
      secondsLeft: seconds > 60 ? 60 * Math.ceil(seconds / 60) : seconds,
      verdict: this.#verdictOn(wait.guard)?.action ?? "",
      ...(statement.move && { coversMove: true }),
    };
  }

  #findRecord(key: string): KeyRecord | undefined {
    return this.#options.directory.find(key)?.life.record;
  }
}
