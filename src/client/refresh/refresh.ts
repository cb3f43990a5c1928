/**
 * @module Coordinates a refresh. The client publishes the request and computes the next public record from the
 * dealers' commitments, but learns no secret. After any failure, the old shares stay in use.
 */
import { setTimeout as delay } from "node:timers/promises";
import { describeError, HsmError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { DealingRecord } from "../../keys/dealing.js";
import { refreshesOf, type KeyRecord, type RefreshRecord } from "../../keys/key-record.js";
import { formatVersion } from "../../streams/fields.js";
import { keySubject, streamNames } from "../../streams/subjects.js";
import type { RefreshOptions, RefreshProgress, RefreshResult } from "../api.js";
import type { Bus } from "../bus.js";
import { decide, publishSigned } from "../keys/decisions.js";
import { testKey } from "../keygen/keygen.js";
import { awaitReceipts } from "../changes/receipts.js";
import type { Session } from "../session.js";
import { nextRecord, whyNotRefreshable, WrongCommitments } from "./plan.js";
import { Complaints } from "./complaints.js";

export interface RefreshContext {
  readonly bus: Bus;
  readonly cluster: Cluster;
  readonly client: string;
  readonly openSession: (token: string) => Session;
}

/** Attempts per key. Each prefers the dealers with the fewest complaints. */
const maxAttempts = 3;
/** How many epoch numbers one attempt tries. */
const maxEpochs = 5;
/** A running member that supports refresh responds within a second. */
const readyMs = 15_000;
const dealMs = 15_000;
/** Longer than nodes wait for each other's sub-shares. */
const acceptMs = 15_000;
const testMs = 15_000;
const attemptMs = readyMs + dealMs + acceptMs + testMs;
const pollMs = 100;

/** Why an attempt failed, and whether a retry may succeed. */
interface Failure {
  readonly reason: string;
  readonly isTransient: boolean;
}

/** @throws HsmError as `HsmClient.refreshKeys` */
export async function refreshKeys(
  context: RefreshContext,
  options: RefreshOptions,
  signal: AbortSignal,
): Promise<RefreshResult[]> {
  const { bus } = context;
  for (const keyId of options.keyIds) activeRecord(bus, keyId);
  const results: Omit<RefreshResult, "pending" | "unconfirmed">[] = [];
  for (const keyId of options.keyIds) {
    const blocker = whyNotRefreshable(activeRecord(bus, keyId));
    const failure = blocker ?? (await new RefreshRun(context, options, keyId, signal).run());
    const { epoch } = bus.keys.record(keyId)?.dealing ?? { epoch: 0 };
    results.push({ keyId, epoch, ...(failure === undefined ? {} : { failure }) });
  }
  return await awaitReceipts(bus, results, () => pause(signal));
}

class RefreshRun {
  readonly #context: RefreshContext;
  readonly #options: RefreshOptions;
  readonly #keyId: string;
  readonly #signal: AbortSignal;
  readonly #complaints = new Complaints();
  #reported = "";

  constructor(
    context: RefreshContext,
    options: RefreshOptions,
    keyId: string,
    signal: AbortSignal,
  ) {
    this.#context = context;
    this.#options = options;
    this.#keyId = keyId;
    this.#signal = signal;
  }

  /** Returns the reason for a failure, or undefined on success. */
  async run(): Promise<string | undefined> {
    const { bus } = this.#context;
    for (let attempt = 1; ; attempt++) {
      await bus.keys.catchUp();
      const { dealing, others } = activeRecord(bus, this.#keyId);
      const gone = await this.#gone(dealing);
      if (gone.length > 0) return noResponseText(gone);
      if (attempt === 1) {
        for (const one of others) if (one.epoch > dealing.epoch) this.#complaints.hear(one);
      }
      const failure = await this.#attempt(dealing);
      if (failure === undefined) return undefined;
      if (!failure.isTransient || attempt === maxAttempts) return failure.reason;
      bus.log.warn(
        { event: "refresh-failed", key: this.#keyId, reason: failure.reason },
        "refresh failed; retrying",
      );
    }
  }

  /**
   * Returns the nodes that are still down after a short wait. Failed attempts stay in THSM_KEY, so a scheduled
   * refresh must not start one that cannot succeed.
   */
  async #gone({ parties }: DealingRecord): Promise<string[]> {
    const { bus } = this.#context;
    const endsMs = performance.now() + readyMs;
    for (;;) {
      const gone = parties.filter((node) => bus.health.isGone(node));
      if (gone.length === 0 || performance.now() > endsMs) return gone;
      await pause(this.#signal);
    }
  }

  async #attempt(base: DealingRecord): Promise<Failure | undefined> {
    const { bus, client } = this.#context;
    const now = Date.now();
    const request = {
      version: formatVersion,
      type: "refresh-proposed",
      key: this.#keyId,
      client,
      proposal: base.hash,
      dealers: this.#complaints.dealersOf(base),
      time: new Date(now).toISOString(),
      expires: new Date(now + attemptMs).toISOString(),
    };
    const hash = await publishSigned(bus, streamNames.keys, keySubject(this.#keyId), request);
    let failure: Failure | undefined;
    try {
      await bus.keys.catchUp();
      failure = await this.#carryOut(base, hash);
    } catch (cause) {
      if (this.#isDone(hash)) return undefined;
      await this.#end(hash, describeError(cause));
      if (this.#signal.aborted) throw cause;
      const isTransient = cause instanceof WrongCommitments;
      if (isTransient) for (const party of cause.dealers) this.#complaints.distrust(party);
      failure = { reason: describeError(cause), isTransient };
    }
    if (failure !== undefined) await this.#end(hash, failure.reason);
    // The activation may have been stored without an acknowledgement, so check the stream.
    return this.#isDone(hash) ? undefined : failure;
  }

  async #carryOut(base: DealingRecord, hash: string): Promise<Failure | undefined> {
    const { bus, client, openSession } = this.#context;
    const { parties } = base;
    const ready = await this.#until(hash, readyMs, (refresh) => {
      const nodes = parties.filter((_, i) => refresh.ready.has(i + 1));
      this.#report("ready", nodes, parties.length);
      return nodes.length === parties.length && this.#unacknowledgedClients().length === 0;
    });
    if (ready.end !== undefined) return { reason: ready.end, isTransient: true };
    const unresponsive = [
      ...parties.filter((_, i) => !ready.ready.has(i + 1)),
      ...this.#unacknowledgedClients(),
    ];
    if (unresponsive.length > 0)
      return { reason: noResponseText(unresponsive), isTransient: false };

    const { dealers } = ready.request;
    const dealt = await this.#until(
      hash,
      dealMs,
      (refresh) => refresh.dealt.size === dealers.length,
    );
    if (dealt.end !== undefined) return { reason: dealt.end, isTransient: true };
    const idle = dealers.filter((party) => !dealt.dealt.has(party));
    if (idle.length > 0) {
      for (const party of idle) this.#complaints.distrust(party);
      return {
        reason: `${namesOf(base, idle)} did not deal sub-shares in time`,
        isTransient: true,
      };
    }
    this.#report(
      "dealt",
      parties.filter((_, i) => dealers.includes(i + 1)),
      dealers.length,
    );

    const next = await this.#record(hash);
    const accepted = await this.#accepted(next);
    if (accepted !== undefined) return accepted;
    const { token } = activeRecord(bus, this.#keyId).proposal;
    const key = { keyId: this.#keyId, hash: next };
    const context = { bus, openSession: () => openSession(token) };
    const test = await testKey(context, key, Date.now() + testMs);
    await decide(bus, client, key, { type: "refreshed-activated", ...test });
    await bus.keys.catchUp();
    if (this.#isDone(hash)) {
      this.#report("active", parties, parties.length);
      return undefined;
    }
    const reason =
      this.#refreshOf(hash)?.end ?? "the activation of the new shares did not take effect";
    return { reason, isTransient: true };
  }

  /** Publishes the next dealing's public record, and returns its hash. */
  async #record(hash: string): Promise<string> {
    const { bus, client } = this.#context;
    for (let attempt = 1; ; attempt++) {
      const record = activeRecord(bus, this.#keyId);
      const refresh = this.#refreshOf(hash);
      if (refresh === undefined)
        throw new HsmError("ERR_CONFLICT", "the refresh request did not take effect");
      const now = Date.now();
      const body = {
        ...nextRecord(record, bus.keys.key(record), refresh),
        client,
        time: new Date(now).toISOString(),
        expires: new Date(now + acceptMs + testMs).toISOString(),
      };
      const next = await publishSigned(bus, streamNames.keys, keySubject(this.#keyId), body);
      await bus.keys.catchUp();
      const isNoted = bus.keys.recordIn(this.#keyId, next) !== undefined;
      // Retry if another dealing has just taken the epoch number.
      if (isNoted || this.#refreshOf(hash)?.end !== undefined || attempt === maxEpochs) return next;
    }
  }

  async #accepted(next: string): Promise<Failure | undefined> {
    const { bus } = this.#context;
    const now = (): DealingRecord | undefined => bus.keys.recordIn(this.#keyId, next)?.dealing;
    const endsMs = performance.now() + acceptMs;
    for (;;) {
      const dealing = now();
      if (dealing === undefined || dealing.state === "abandoned") {
        const end = this.#refreshes().find((one) => one.dealing === next)?.end;
        return { reason: end ?? "the new dealing did not take effect", isTransient: true };
      }
      const { parties, accepted, rejected } = dealing;
      this.#report(
        "accepted",
        parties.filter((_, i) => accepted.has(i + 1)),
        parties.length,
      );
      if (accepted.size === parties.length) return undefined;
      if (rejected.size > 0) {
        this.#complaints.hear(dealing);
        const reasons = [...rejected].map(
          ([party, why]) => `${parties[party - 1]} reports: ${why}`,
        );
        const misbehaving = this.#complaints.misbehavingAmong(dealing);
        if (misbehaving.length > 0)
          reasons.push(`${misbehaving.join(", ")} misbehaved and should be replaced`);
        return { reason: reasons.join("; "), isTransient: true };
      }
      if (performance.now() > endsMs) {
        const late = parties.filter((_, i) => !accepted.has(i + 1));
        return {
          reason: `${late.join(", ")} did not accept the new shares in time`,
          isTransient: true,
        };
      }
      await pause(this.#signal);
    }
  }

  /** The token's clients that have not acknowledged a refresh, and might keep requesting the old shares. */
  #unacknowledgedClients(): string[] {
    const { bus, cluster, client } = this.#context;
    const { without = [] } = this.#options;
    const { proposal, followers } = activeRecord(bus, this.#keyId);
    const token = cluster.tokens.find(({ name }) => name === proposal.token);
    const others = token?.clients.filter((one) => one !== client && !without.includes(one)) ?? [];
    return others.filter((one) => !followers.has(one));
  }

  /** Returns the attempt's record once `isDone` holds, the attempt has ended, or the time is up. */
  async #until(
    hash: string,
    limitMs: number,
    isDone: (refresh: RefreshRecord) => boolean,
  ): Promise<RefreshRecord> {
    const endsMs = performance.now() + limitMs;
    for (;;) {
      const refresh = this.#refreshOf(hash);
      if (refresh === undefined)
        throw new HsmError("ERR_CONFLICT", "the refresh request did not take effect");
      if (refresh.end !== undefined || isDone(refresh) || performance.now() > endsMs)
        return refresh;
      await pause(this.#signal);
    }
  }

  async #end(hash: string, reason: string): Promise<void> {
    const { bus, client } = this.#context;
    try {
      await bus.keys.catchUp();
      if (this.#refreshOf(hash)?.end !== undefined) return;
      const attempt = { keyId: this.#keyId, hash };
      await decide(bus, client, attempt, { type: "refresh-ended", reason: reason.slice(0, 400) });
      await bus.keys.catchUp();
    } catch (error) {
      // The request will expire anyway.
      bus.log.error(
        { event: "cannot-end-a-refresh", key: this.#keyId, error: describeError(error) },
        "cannot cancel a refresh; its request will expire",
      );
    }
  }

  #isDone(hash: string): boolean {
    const dealing = this.#refreshOf(hash)?.dealing;
    return (
      dealing !== undefined && this.#context.bus.keys.record(this.#keyId)?.dealing.hash === dealing
    );
  }

  #refreshes(): readonly RefreshRecord[] {
    const record = this.#context.bus.keys.record(this.#keyId);
    return record === undefined ? [] : refreshesOf(record);
  }

  #refreshOf(hash: string): RefreshRecord | undefined {
    return this.#refreshes().find((one) => one.hash === hash);
  }

  #report(step: RefreshProgress["step"], nodes: readonly string[], total: number): void {
    const text = `${step} ${nodes.join()}`;
    if (this.#reported === text || nodes.length === 0) return;
    this.#reported = text;
    this.#options.onProgress?.({ keyId: this.#keyId, step, nodes, total });
  }
}

/** @throws HsmError `ERR_UNKNOWN_KEY` */
function activeRecord(bus: Bus, keyId: string): KeyRecord {
  const record = bus.keys.record(keyId);
  if (record?.state === "active") return record;
  throw new HsmError("ERR_UNKNOWN_KEY", `there is no active key ${keyId}`);
}

function noResponseText(names: readonly string[]): string {
  return (
    `no response from ${names.join(", ")}. Each must run this version, and an application must log in to each client once. ` +
    "Use thsm node replace for a node that is permanently gone, or --without to skip a client"
  );
}

function namesOf({ parties }: DealingRecord, wanted: readonly number[]): string {
  return wanted.map((party) => parties[party - 1]).join(", ");
}

async function pause(signal: AbortSignal): Promise<void> {
  try {
    await delay(pollMs, undefined, { signal });
  } catch (cause) {
    throw new HsmError("ERR_ABORTED", "the refresh was cancelled", { cause });
  }
}
