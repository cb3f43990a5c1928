/**
 * @module Redeals keys. It publishes the requests, waits for all members to acknowledge them, collects the
 * holders' shares or the custodians' parts, and deals one key at a time. After any failure, the old shares stay
 * in use.
 */
import { setTimeout as delay } from "node:timers/promises";
import { describeError, HsmError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { redealsOf, type RedealRecord } from "../../keys/key-record.js";
import { maxRedealLifetimeMs } from "../../keys/redeal.js";
import type { SealedShare } from "../../streams/deals.js";
import { signMessage, type SignedMessage } from "../../streams/envelope.js";
import { listenForShares } from "../../streams/share-channel.js";
import { keySubject, streamNames } from "../../streams/subjects.js";
import type {
  RedealOptions,
  RedealProgress,
  RedealResult,
  RedealWish,
  RestoreOptions,
} from "../api.js";
import type { Bus } from "../bus.js";
import { sealAndAwait } from "../changes/enrollment.js";
import { backUp, custodianSetOf, removeBackup, requireBackup } from "../changes/backup.js";
import { decide, publishSigned } from "../keys/decisions.js";
import { testKey } from "../keygen/keygen.js";
import { awaitReceipts, openReceipts } from "../changes/receipts.js";
import type { Session } from "../session.js";
import { absenceOf, Exchange, type TakenPart } from "../restore/exchange.js";
import { fingerprintsOf } from "./fingerprints.js";
import { ReleasedShares } from "./released-shares.js";
import { planOf, redealtBody, requestBody, type OpenedBackup, type Plan } from "./plan.js";
import { Redealer } from "../dealer/redealer.js";

export interface RedealContext {
  readonly bus: Bus;
  readonly cluster: Cluster;
  readonly client: string;
  /** How long nodes have to accept their new shares. */
  readonly enrollmentMs: number;
  readonly openSession: (token: string) => Session;
}

const approvalMs = 3_600_000;
/** Generous, because after a timeout the custodians would have to answer again. */
const restoreEnrollmentMs = 60_000;
/** A running member acknowledges a request within a second or two. */
const followMs = 20_000;
const pollMs = 100;

/** A published request, and the responses so far. */
interface PendingRedeal extends Plan {
  readonly message: SignedMessage;
  readonly hash: string;
  readonly sealingKey: string;
  /** The shares that holders have released. Unused in a restore. */
  readonly shares: ReleasedShares;
  /** The custodians whose parts are valid. */
  readonly taken: Set<string>;
  /** How many shares or parts are needed. */
  readonly enough: number;
}

export interface KeyRestore extends RedealWish {
  readonly backup: OpenedBackup;
}

type RedealRunOptions = Omit<RedealOptions, "wishes"> & Partial<Omit<RestoreOptions, "backups">>;

/** @throws HsmError as `HsmClient.redealKeys` */
export async function redealKeys(
  context: RedealContext,
  options: RedealRunOptions & { readonly wishes: readonly (RedealWish | KeyRestore)[] },
  signal: AbortSignal,
): Promise<RedealResult[]> {
  const { bus, cluster } = context;
  const { wishes: requests, lost = [], backup: backupOptions, timeoutMs = approvalMs } = options;
  if (timeoutMs > maxRedealLifetimeMs) {
    const text = `a request can wait for approval for at most ${maxRedealLifetimeMs / 86_400_000} days: reduce --wait`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  if (backupOptions !== undefined) await requireBackup(backupOptions);
  const guard = backupOptions === undefined ? {} : { guard: custodianSetOf(backupOptions) };
  const plans = requests.map((request) => {
    const record = bus.keys.record(request.keyId);
    const own = "backup" in request ? { backup: request.backup } : guard;
    if (record?.state === "active") return planOf(cluster, record, request, { lost, ...own });
    throw new HsmError("ERR_UNKNOWN_KEY", `there is no active key ${request.keyId}`);
  });
  const run = new RedealRun(context, options, signal);
  try {
    return await run.run(plans);
  } catch (cause) {
    await run.giveUp(describeError(cause));
    throw cause;
  } finally {
    await run.close();
  }
}

class RedealRun {
  readonly #context: RedealContext;
  readonly #options: RedealRunOptions;
  readonly #signal: AbortSignal;
  readonly #redealer = new Redealer();
  /** By the hash of the request. */
  readonly #open = new Map<string, PendingRedeal>();
  readonly #reported = new Map<string, string>();
  readonly #listening: { unsubscribe(): void };
  /** Defined only for a restore. */
  readonly #exchange: Exchange | undefined;
  /** Valid parts that are not recorded yet. */
  readonly #parts: TakenPart[] = [];
  readonly #remarks = new Set<string>();
  readonly #fingerprints = new Set<string>();

  constructor(context: RedealContext, options: RedealRunOptions, signal: AbortSignal) {
    this.#context = context;
    this.#options = options;
    this.#signal = signal;
    const { cluster, bus } = context;
    this.#listening = listenForShares(
      { route: "released" },
      { cluster, connection: bus.connection, onShare: (share) => this.#take(share) },
    );
    const { exchange } = options;
    this.#exchange =
      exchange === undefined ? undefined : new Exchange({ ...options, exchange }, this.#redealer);
  }

  async run(plans: readonly Plan[]): Promise<RedealResult[]> {
    const { bus } = this.#context;
    const { timeoutMs = approvalMs, isRehearsal = false } = this.#options;
    const endsMs = performance.now() + timeoutMs;
    for (const plan of plans) await this.#propose(plan, timeoutMs);
    await bus.keys.catchUp();
    if (!isRehearsal) await this.#requireAcknowledgements();
    await this.#exchange?.ask(
      [...this.#open.values()].flatMap(({ record, message, backup }) =>
        backup === undefined ? [] : [{ key: record.keyId, message, backup }],
      ),
    );
    const results: RedealResult[] = [];
    while (this.#open.size > 0) {
      const [next, failure] = await this.#next(endsMs);
      const reason = failure ?? (await (isRehearsal ? this.#rehearse(next) : this.#deal(next)));
      next.shares.end();
      this.#open.delete(next.hash);
      results.push(this.#resultOf(next, reason));
    }
    // Ending the process destroys the keys that it has reconstructed.
    this.#redealer.end();
    if (isRehearsal) return results.map((one) => ({ ...one, isRehearsed: true }));
    return await awaitReceipts(bus, results, () => this.#pause());
  }

  /** Cancels the open requests, so that no node releases a share for them any more. */
  async giveUp(reason: string): Promise<void> {
    for (const { shares } of this.#open.values()) shares.end();
    for (const pending of this.#open.values()) await this.#end(pending, reason);
    this.#open.clear();
  }

  async close(): Promise<void> {
    this.#listening.unsubscribe();
    this.#redealer.end();
    await this.#exchange?.end();
  }

  async #propose(plan: Plan, timeoutMs: number): Promise<void> {
    const { bus, cluster, client } = this.#context;
    const { keyId } = plan.record;
    for (const { hash, request, end } of redealsOf(plan.record)) {
      // Cancel this client's earlier request, whose process has presumably died.
      if (end !== undefined || request.client !== client) continue;
      await this.#end({ record: plan.record, hash }, "a newer request replaced it");
    }
    const sealingKey = await this.#redealer.listen(keyId, this.#signal);
    const body = requestBody(cluster, client, plan, sealingKey, this.#options.reason, timeoutMs);
    const subject = keySubject(keyId);
    const message = signMessage(bus.identity.require(), streamNames.keys, subject, body);
    await bus.publisher.publish(message);
    const { hash } = message;
    const enough = plan.backup?.file.opening ?? plan.record.dealing.threshold;
    const shares = new ReleasedShares({
      key: keyId,
      record: bus.keys.key(plan.record).record,
      listener: this.#redealer,
      log: bus.log,
      signal: this.#signal,
    });
    const taken = new Set<string>();
    const pending = { ...plan, message, hash, sealingKey, enough, shares, taken };
    this.#open.set(hash, pending);
    this.#report(pending, "proposed", [], plan.backup === undefined ? plan.needed : enough);
  }

  /**
   * Waits for the nodes and clients to acknowledge the requests. A member that does not support epochs, or
   * whose cluster.toml lacks the new nodes, could not use the new shares.
   * @throws HsmError `ERR_CONFLICT`, naming the members that did not respond
   */
  async #requireAcknowledgements(): Promise<void> {
    const { cluster, client } = this.#context;
    const { without = [] } = this.#options;
    const missing = (): string[] => {
      const names = [...this.#open.values()].flatMap(({ hash, nodes, able, record }) => {
        const token = cluster.tokens.find(({ name }) => name === record.proposal.token);
        const clients = token?.clients.filter((one) => one !== client && !without.includes(one));
        const seen = this.#redealOf(record.keyId, hash)?.seen;
        const awaited = [...able, ...nodes, ...(clients ?? [])];
        return awaited.filter((name) => seen?.has(name) !== true);
      });
      return [...new Set(names)].toSorted();
    };
    const endsMs = performance.now() + followMs;
    while (missing().length > 0 && performance.now() < endsMs) await this.#pause();
    const names = missing();
    if (names.length === 0) return;
    throw new HsmError(
      "ERR_CONFLICT",
      `no response from ${names.join(", ")} within ${followMs / 1000} s. Each must run this version with the current cluster.toml, and a client ` +
        "needs a logged-in application. Use --lost for a node that is permanently gone, or --without to skip a client",
    );
  }

  /** Waits for a request that has enough shares or parts, or for one that has failed, with the reason. */
  async #next(endsMs: number): Promise<[PendingRedeal, string | undefined]> {
    const { isRehearsal = false } = this.#options;
    for (;;) {
      await this.#takeParts();
      await this.#requireNoImpostor();
      for (const pending of this.#open.values()) {
        const { shares, taken, enough, needed, backup } = pending;
        const redeal = this.#redealOf(pending.record.keyId, pending.hash);
        // A rehearsal tests only the backup, so it continues even if the request has ended.
        if (redeal?.end !== undefined && !isRehearsal) return [pending, redeal.end];
        if (backup === undefined) {
          this.#report(pending, "approved", [...(redeal?.approved ?? [])], needed);
        } else {
          this.#report(pending, "vouched", [...taken], enough);
        }
        let missing =
          backup === undefined
            ? `${redeal?.approved.size ?? 0} of ${needed} holders approved in time`
            : `${taken.size} of ${enough} custodians answered in time`;
        if (backup === undefined && (await shares.quorum()).length > 0) return [pending, undefined];
        if (backup !== undefined && taken.size >= enough) {
          const absence = this.#absenceOf(pending);
          if (absence === undefined) return [pending, undefined];
          missing = absence;
        }
        if (performance.now() < endsMs) continue;
        await this.#end(pending, missing);
        return [pending, missing];
      }
      this.#showFingerprints();
      await this.#pause();
    }
  }

  #showFingerprints(): void {
    const requests = [...this.#open.values()].flatMap(({ hash, record, able, backup }) => {
      const approved = this.#redealOf(record.keyId, hash)?.approved;
      const awaited = able.filter((node) => approved?.has(node) !== true);
      return backup === undefined ? [{ hash, awaited }] : [];
    });
    for (const approval of fingerprintsOf(requests)) {
      if (this.#fingerprints.has(approval.fingerprint)) continue;
      this.#fingerprints.add(approval.fingerprint);
      this.#options.onFingerprint?.(approval);
    }
  }

  /**
   * Another process of this client ends this run's request before it publishes its own.
   * @throws HsmError `ERR_CONFLICT` if a second request in this client's name is open beside one of this run
   */
  async #requireNoImpostor(): Promise<void> {
    const { bus, client } = this.#context;
    for (const { record, hash } of this.#open.values()) {
      const open = redealsOf(bus.keys.record(record.keyId) ?? record).filter(
        ({ request, end }) => request.client === client && end === undefined,
      );
      const other = open.find((one) => one.hash !== hash);
      // The other process may have displaced this run's request with many of its own.
      if (other === undefined || this.#redealOf(record.keyId, hash)?.end !== undefined) continue;
      const text = `another process has requested a redeal of key ${record.keyId} as client ${client}`;
      await this.#end({ record, hash: other.hash }, text);
      const advice = `If that was not you, the client is compromised: retire it with thsm cluster change --retire ${client}`;
      throw new HsmError("ERR_CONFLICT", `${text}, so the redeal was cancelled. ${advice}`);
    }
  }

  /** Names the nodes that must be started before the custodians' parts are used. */
  #absenceOf({ nodes }: PendingRedeal): string | undefined {
    const { isRehearsal = false, onRemark } = this.#options;
    const text = isRehearsal ? undefined : absenceOf(this.#context.bus, nodes);
    if (text !== undefined && !this.#remarks.has(text)) onRemark?.(text);
    if (text !== undefined) this.#remarks.add(text);
    return text;
  }

  /** Collects the custodians' parts. Each approval is recorded before its part counts. */
  async #takeParts(): Promise<void> {
    const { bus, client } = this.#context;
    this.#parts.push(...((await this.#exchange?.look(this.#signal)) ?? []));
    for (;;) {
      const [part] = this.#parts;
      if (part === undefined) return;
      const { requestHash, name, custodian, signature } = part;
      const pending = this.#open.get(requestHash);
      if (pending !== undefined) {
        const decided = { keyId: pending.record.keyId, hash: requestHash };
        try {
          await decide(bus, client, decided, { type: "redeal-vouched", custodian, signature });
        } catch (error) {
          // Keep the part and retry later, so that the custodian need not answer again.
          if (error instanceof HsmError && error.code === "ERR_BROKER_UNREACHABLE") return;
          throw error;
        }
        pending.taken.add(name);
      }
      this.#parts.shift();
    }
  }

  #take(share: SealedShare): void {
    const pending = this.#open.get(share.proposal);
    if (pending === undefined || pending.backup !== undefined) return;
    const { dealing } = pending.record;
    const isMeant =
      share.key === pending.record.keyId &&
      share.epoch === dealing.epoch &&
      share.sealingKey === pending.sealingKey &&
      dealing.parties[share.party - 1] === share.node;
    if (isMeant) pending.shares.add(share);
  }

  /** Reconstructs and deals a key without distributing any share. Returns the reason if that fails. */
  async #rehearse(pending: PendingRedeal): Promise<string | undefined> {
    const { record, nodes, threshold } = pending;
    let fault: string | undefined;
    try {
      await this.#redealer.deal(record.keyId, nodes.length, threshold, this.#signal);
    } catch (cause) {
      if (this.#signal.aborted) throw cause;
      fault = describeError(cause);
    }
    await this.#end(pending, fault ?? "it was a rehearsal: the backup opens the key");
    return fault;
  }

  /** Deals a key that has enough shares or parts. Returns the reason for a failure, or undefined. */
  async #deal(pending: PendingRedeal): Promise<string | undefined> {
    const { bus, client, openSession } = this.#context;
    const enrollmentMs =
      pending.backup === undefined ? this.#context.enrollmentMs : restoreEnrollmentMs;
    const { keyId, proposal } = pending.record;
    const { nodes, threshold } = pending;
    const signal = this.#signal;
    let hash = "";
    let file: string | undefined;
    const isDone = (): boolean => bus.keys.record(keyId)?.dealing.hash === hash;
    try {
      if (pending.backup === undefined) {
        this.#report(pending, "given", await pending.shares.quorum(), pending.enough);
      }
      const dealer = pending.backup === undefined ? pending.shares.dealer : this.#redealer;
      const dealt = await dealer.deal(keyId, nodes.length, threshold, signal);
      await bus.keys.catchUp();
      // Its names may have changed while holders approved.
      const record = bus.keys.record(keyId) ?? pending.record;
      const body = redealtBody(client, pending, record, pending.hash, dealt, enrollmentMs);
      hash = await publishSigned(bus, streamNames.keys, keySubject(keyId), body);
      await bus.keys.catchUp();
      this.#report(pending, "dealt", [], nodes.length);
      const dealtKey = bus.keys.recordIn(keyId, hash);
      if (this.#options.backup !== undefined && dealtKey !== undefined) {
        const making = { bus, client, dealer };
        file = await backUp(making, dealtKey, this.#options.backup, signal);
      }
      const enrollment = { bus, dealer, minimum: nodes.length, enrollmentMs };
      await sealAndAwait({ ...enrollment, dealing: hash }, keyId, signal, ({ step }) => {
        const accepted = bus.keys.recordIn(keyId, hash)?.dealing.accepted ?? new Set();
        const who = nodes.filter((_, index) => accepted.has(index + 1));
        if (step === "accepted") this.#report(pending, "accepted", who, nodes.length);
      });
      const next = { keyId, hash };
      const session = (): Session => openSession(proposal.token);
      const test = await testKey({ bus, openSession: session }, next, Date.parse(body.expires));
      await decide(bus, client, next, { type: "redealt-activated", ...test });
      await bus.keys.catchUp();
      if (isDone()) {
        this.#report(pending, "active", nodes, nodes.length);
        return undefined;
      }
      return (
        this.#redealOf(keyId, pending.hash)?.end ??
        "the activation of the new shares did not take effect"
      );
    } catch (cause) {
      const reason = this.#redealOf(keyId, pending.hash)?.end ?? describeError(cause);
      await this.#end(pending, reason);
      // The activation may have been stored without an acknowledgement, so check the stream.
      if (isDone()) return undefined;
      // If the outcome is unknown, keep the backup: a superfluous file does no harm.
      const dealt = bus.keys.recordIn(keyId, hash);
      if (dealt?.dealing.state === "abandoned") await removeBackup(file);
      if (signal.aborted) throw cause;
      return reason;
    }
  }

  async #end(
    { record, hash }: Pick<PendingRedeal, "record" | "hash">,
    reason: string,
  ): Promise<void> {
    const { bus, client } = this.#context;
    const request = { keyId: record.keyId, hash };
    try {
      await bus.keys.catchUp();
      if (this.#redealOf(record.keyId, hash)?.end !== undefined) return;
      await decide(bus, client, request, { type: "redeal-ended", reason: reason.slice(0, 400) });
      await bus.keys.catchUp();
    } catch (error) {
      // The request will expire anyway.
      bus.log.error(
        { event: "cannot-end-a-re-deal", key: record.keyId, error: describeError(error) },
        "cannot cancel a redeal; its request will expire",
      );
    }
  }

  #resultOf({ record }: PendingRedeal, failure: string | undefined): RedealResult {
    const { bus } = this.#context;
    const { keyId } = record;
    const { epoch, threshold, parties } = (bus.keys.record(keyId) ?? record).dealing;
    const result = { keyId, epoch, threshold, nodes: parties, ...openReceipts(bus, keyId) };
    return failure === undefined ? result : { ...result, failure };
  }

  #redealOf(keyId: string, hash: string): RedealRecord | undefined {
    const record = this.#context.bus.keys.record(keyId);
    return record && redealsOf(record).find((one) => one.hash === hash);
  }

  #report(
    pending: PendingRedeal,
    step: RedealProgress["step"],
    nodes: readonly string[],
    total: number,
  ): void {
    if (nodes.length === 0 && ["approved", "vouched", "accepted"].includes(step)) return;
    const text = `${step} ${nodes.join()}`;
    if (this.#reported.get(pending.hash) === text) return;
    this.#reported.set(pending.hash, text);
    const asked = pending.backup?.file.custodians ?? pending.able;
    const open = asked.filter((name) => !nodes.includes(name));
    const { hash, record } = pending;
    this.#options.onProgress?.({ keyId: record.keyId, hash, step, nodes, total, open });
  }

  async #pause(): Promise<void> {
    try {
      await delay(pollMs, undefined, { signal: this.#signal });
    } catch (cause) {
      throw new HsmError("ERR_ABORTED", "the redeal was cancelled", { cause });
    }
  }
}
