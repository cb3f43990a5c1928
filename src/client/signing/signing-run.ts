/**
 * @module Obtains the signatures for one batch. It asks the k parties that should be fastest, and asks others
 * if one is late, refuses or sends an invalid share (`attempt-strategies.ts`). A node that may still answer is not
 * asked again, because it reads the requests that it missed. A node's unproven accusation becomes a dispute,
 * which counts equally against both sides.
 */
import { randomBytes } from "node:crypto";
import { HsmError } from "../../errors.js";
import { fromBase64url, toBase64url, toHex } from "../../util/encoding.js";
import { requestedDealing } from "../../keys/dealing.js";
import { toleratedCompromises } from "../../keys/group-key.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { flattened } from "../../util/lists.js";
import { maxAdaptiveTimeoutMs, waitLimitMs } from "../../util/adaptive-timeout.js";
import {
  QuorumTracker,
  type Accusation,
  type Combined,
  type PartyAnswer,
} from "../../scheme/index.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import type { Incident } from "../blame/inquiry.js";
import { compareClocks, maxClockOffsetMs } from "../clocks.js";
import { ascending } from "../../util/threshold.js";
import type { Answer } from "./collector.js";
import { disputeCharge, disputesOfRefusal } from "./attempt-disputes.js";
import type { Dispute } from "./disputes.js";
import type { NodeHealth } from "./node-health.js";
import {
  acknowledgementMs,
  quorumError,
  shortfallError,
  type Refusal,
  type Shortfall,
} from "./shortfall.js";
import {
  refusalGraceMs,
  strategyFor,
  type AttemptStrategy,
  type SentAttempt,
} from "./attempt-strategies.js";
import type {
  Outcome,
  RequestFields,
  RunContext,
  SentRequest,
  Work,
  RequestTerms,
} from "./work.js";
import { prepareInBackground } from "./background.js";

const tickMs = 50;
/** How often the stream is searched for answers that the subscription may have missed. */
const searchMs = 1000;
const roundFailed = "ERR_ROUND_FAILED";
/** By default, nodes refuse a request that expires more than 120 s ahead. */
const lifetimeMs = 120_000 - maxClockOffsetMs;

interface PlannedAttempt {
  readonly fields: RequestFields;
  readonly parties: readonly number[];
  readonly expiresMs: number;
}

export class SigningRun {
  readonly #work: Work;
  readonly #context: RunContext;
  readonly #strategy: AttemptStrategy;
  readonly #attempts: SentAttempt[] = [];
  readonly #refusals = new Map<number, Refusal>();
  /** Party → the attempt whose answer it owes. */
  readonly #waitingFor = new Map<number, SentAttempt>();
  readonly #disputes = new Map<Dispute, SentAttempt>();
  readonly #tookMs = new Map<Answer, number>();
  /** When each attempt had its first answer, by its request id. */
  readonly #servedMs = new Map<string, number>();
  /** Each party's first answer with shares: one per attempt if attempts cannot be combined. */
  readonly #answers: Answer[] = [];
  /** The attempt that made the signatures. */
  #won: SentAttempt | undefined;
  readonly #startedMs = Date.now();
  /** The deadline by the monotonic clock. */
  readonly #endsMs: number;
  readonly #done: Promise<Combined>;
  #finish!: (combined: Combined) => void;
  #fail!: (error: Error) => void;
  #isDone = false;
  #onAllAnswered: (() => void) | undefined;
  #storeAcks: Promise<unknown>[] = [];
  /** NATS has acknowledged at least one request of this run. */
  #isRecorded = false;
  readonly #unacknowledged = new Set<SentAttempt>();
  /** The attempts whose latest answers `#advance` has not seen yet. */
  readonly #unjudged = new Set<SentAttempt>();
  #timer: NodeJS.Timeout | undefined;
  #nextSearchMs = Date.now() + searchMs;

  constructor(work: Work, context: RunContext) {
    this.#work = work;
    this.#context = context;
    this.#strategy = strategyFor({
      work,
      context,
      startedMs: this.#startedMs,
      attempts: this.#attempts,
      answers: this.#answers,
      waitingFor: this.#waitingFor,
      disputes: this.#disputes,
      nodeOf: (party) => this.#nodeOf(party),
      isCulprit: (node) => this.#isCulprit(node),
      isLate: (party, now) => this.#isLate(party, now),
    });
    this.#endsMs = performance.now() + work.deadlineMs - Date.now();
    this.#done = new Promise((resolve, reject) => {
      this.#finish = resolve;
      this.#fail = reject;
    });
  }

  /** Id of the first request; defined once the run has started. */
  get rid(): string {
    return this.#attempts[0]?.rid ?? "";
  }

  /**
   * @throws QuorumError, or HsmError with the code of a refusal when so many parties refused that
   * no quorum is left; `ERR_STREAM_FULL`, `ERR_BROKER_UNREACHABLE` of the publication
   */
  async run(): Promise<Outcome> {
    const { signal, health, together } = this.#context;
    let quorum: readonly number[] | undefined;
    const abort = (): void => this.#fail(new HsmError("ERR_ABORTED", "the session was closed"));
    signal.addEventListener("abort", abort);
    if (signal.aborted) abort();
    try {
      const { threshold } = this.#work.key;
      if (together === undefined) this.#ask(threshold);
      else await this.#askTogether(threshold, together);
      this.#timer = setInterval(() => this.#tick(), tickMs);
      const combined = await this.#done;
      // Return signatures only after their requests are stored.
      await Promise.all(this.#storeAcks);
      ({ quorum } = combined);
      for (const [answer] of this.contributions(quorum)) {
        health.contributed(this.#tookMs.get(answer) ?? 0);
      }
      return {
        ...combined,
        rid: this.rid,
        elapsedMs: Date.now() - this.#startedMs,
      };
    } finally {
      this.#isDone = true;
      clearInterval(this.#timer);
      signal.removeEventListener("abort", abort);
      void this.#conclude(quorum);
    }
  }

  /** The answers from which the signatures were combined, each with its request. */
  contributions(quorum: readonly number[]): [Answer, SignedMessage][] {
    const combined = this.#attempts.filter(({ tracker }) => tracker === this.#won?.tracker);
    const all: [Answer, SignedMessage][] = [];
    for (const answer of this.#answers) {
      const attempt = combined.find(({ message }) => message.hash === answer.body.request);
      if (attempt !== undefined) all.push([answer, attempt.message]);
    }
    return flattened(quorum.map((party) => all.filter(([{ body }]) => body.party === party)));
  }

  /**
   * The nodes that may still answer this request. For a request that this run did not send, all of the key's
   * nodes.
   */
  awaitedNodes(request: SignedMessage): string[] {
    const asked = this.#attempts.find(({ message }) => message === request);
    if (asked === undefined) return [...this.#work.record.dealing.parties];
    return [...asked.silent].map((party) => this.#nodeOf(party));
  }

  /** The evidence for an inquiry, once the run has ended. Undefined if no share was invalid. */
  get incident(): Incident | undefined {
    const accusations = this.#accusations();
    const suspects = [...new Set(flattened(this.#trackers().map((tracker) => tracker.suspects)))];
    if (accusations.length + suspects.length === 0) return undefined;
    return {
      record: this.#work.record,
      terms: this.#terms(),
      rid: this.rid,
      session: this.#context.session,
      requests: this.#attempts.map(({ message }) => message),
      answers: this.#answers,
      accused: accusations,
      suspects,
    };
  }

  /** Asks `count` more parties. With nobody left to ask, the run waits for those already asked. */
  #ask(count: number): void {
    const { health, publish } = this.#context;
    const planned = this.#plan(count, (nodes) => health.rank(nodes));
    try {
      if (planned !== undefined)
        this.#expect(planned, publish(planned.fields, this.#work.deadlineMs));
    } catch (error) {
      // The identity may have been locked meanwhile. We may be called by a timer: do not throw.
      this.#failBy(error);
    }
  }

  async #askTogether(count: number, together: NonNullable<RunContext["together"]>): Promise<void> {
    // The session may close meanwhile. `run` throws that error afterwards.
    this.#done.catch(() => undefined);
    const planned = this.#plan(count, together.rank);
    if (planned !== undefined) this.#expect(planned, await together.publish(planned.fields));
  }

  #plan(count: number, rank: NodeHealth["rank"]): PlannedAttempt | undefined {
    const { log } = this.#context;
    const { record, kind, deadlineMs } = this.#work;
    const open = this.#askableParties();
    if (count === 0 || open.length === 0) return undefined;
    const ranked = rank(open.map((party) => this.#nodeOf(party)));
    const chosen = this.#strategy.choose(ranked, count);
    if (chosen.length === 0) return undefined;
    const parties = ascending(chosen.map((node) => record.dealing.parties.indexOf(node) + 1));
    const rid = toBase64url(randomBytes(16));
    for (const node of chosen.filter((one) => this.#isCulprit(one))) {
      log.warn(
        { event: "a-culprit-is-asked", node, rid },
        "sending a request to a culprit, because there is no quorum without it",
      );
    }
    const expiresMs = Math.min(deadlineMs, Date.now() + lifetimeMs);
    const fields: RequestFields = {
      ...this.#terms(),
      kind,
      rid,
      parties,
      expires: new Date(expiresMs).toISOString(),
      attempt: this.#attempts.length + 1,
      of: this.#attempts[0]?.rid,
    };
    return { fields, parties, expiresMs };
  }

  #expect(
    { fields: { rid }, parties, expiresMs }: PlannedAttempt,
    { message, stored }: SentRequest,
  ): void {
    const { health, collector } = this.#context;
    const { inputs, deadlineMs } = this.#work;
    collector.expect(message, rid, this.#take);
    this.#storeAcks.push(stored);
    const atMs = Date.now();
    const tracker = this.#strategy.keptShares ?? this.#newTracker();
    const silent = new Set(parties);
    const renewAtMs = expiresMs < deadlineMs ? expiresMs - maxClockOffsetMs : Infinity;
    const attempt = { rid, message, parties, silent, atMs, storedAtMs: atMs, tracker, renewAtMs };
    this.#attempts.push(attempt);
    void this.#awaitRecord(stored, attempt);
    for (const party of parties) {
      this.#refusals.delete(party);
      if (this.#waitingFor.has(party))
        health.stoppedWaiting(this.#nodeOf(party), inputs.length, 0, undefined);
      this.#waitingFor.set(party, attempt);
      health.asked(this.#nodeOf(party), inputs.length);
    }
  }

  async #awaitRecord(stored: Promise<unknown>, attempt: SentAttempt): Promise<void> {
    this.#unacknowledged.add(attempt);
    try {
      await stored;
      this.#unacknowledged.delete(attempt);
      attempt.storedAtMs = Date.now();
      this.#isRecorded = true;
    } catch (error) {
      this.#failBy(this.#wasSentTooLate(error) ? quorumError(this.#shortfall) : error);
    }
    this.#context.health.stored(Date.now() - attempt.atMs);
  }

  /** A run without a quorum sends requests until its deadline. If only the last ones are unacknowledged, NATS is not the cause. */
  #wasSentTooLate(error: unknown): boolean {
    const isTimeout = error instanceof HsmError && error.code === "ERR_BROKER_UNREACHABLE";
    const lateMs = this.#work.deadlineMs - acknowledgementMs;
    return (
      isTimeout && this.#isRecorded && [...this.#unacknowledged].every(({ atMs }) => atMs > lateMs)
    );
  }

  /** The fields that describe the inputs, which are the same in every request of the run. */
  #terms(): RequestTerms {
    const { record, encoding, hash, inputs, preimages, salts } = this.#work;
    return {
      key: record.keyId,
      epoch: record.dealing.epoch,
      dealing: requestedDealing(record.dealing),
      algorithm: record.proposal.algorithm,
      scheme: record.proposal.scheme,
      encoding,
      hash,
      inputs: inputs.map(toHex),
      preimages: preimages?.map(toHex),
      salts: salts?.map(toHex),
    };
  }

  readonly #take = (answer: Answer): void => {
    const { body } = answer;
    const { record } = this.#work;
    const attempt = this.#attempts.find(({ rid }) => rid === body.rid);
    const isOurs =
      attempt !== undefined &&
      attempt.message.hash === body.request &&
      attempt.parties.includes(body.party) &&
      body.key === record.keyId &&
      body.epoch === record.dealing.epoch &&
      this.#nodeOf(body.party) === body.node;
    if (!isOurs) {
      if (this.#isDone) return;
      this.#context.log.warn(
        { event: "answer-to-another-question", node: body.node, rid: body.rid },
        "a node's answer does not match the request",
      );
      this.#suspect(answer, attempt?.message);
      return;
    }
    // Only a party's first answer to an attempt counts.
    if (!attempt.silent.delete(body.party)) return;
    const now = Date.now();
    const isRefusal = body.kind === "refusal";
    // The party is asked again, because this request has expired or is about to.
    if (isRefusal && now >= attempt.renewAtMs) return;
    if (!this.#servedMs.has(body.rid)) this.#servedMs.set(body.rid, now);
    const awaited = this.#waitingFor.get(body.party);
    if (awaited?.tracker === attempt.tracker) {
      this.#waitingFor.delete(body.party);
      this.#context.health.answered(body.node, this.#work.inputs.length, now - attempt.storedAtMs);
    }
    if (isRefusal) this.#refused(body, attempt);
    if (this.#isDone) {
      if (this.#waitingFor.size === 0) this.#onAllAnswered?.();
      return;
    }
    if (!isRefusal && !attempt.tracker.hasAnswered(body.party)) {
      this.#answers.push(answer);
      this.#tookMs.set(answer, now - attempt.storedAtMs);
      const { request } = body;
      attempt.tracker.add(body.party, sharesIn(answer), { request, parties: attempt.parties });
    }
    void this.#combine(attempt);
  };

  /** Answers that arrive while other threads verify are judged afterwards, because the run may have succeeded. */
  async #combine(answered: SentAttempt): Promise<void> {
    const isBusy = this.#unjudged.size > 0;
    this.#unjudged.add(answered);
    if (isBusy) return;
    for (const attempt of this.#unjudged) {
      const preparing = this.#isDone ? undefined : prepareInBackground(attempt.tracker);
      if (preparing !== undefined) await preparing;
      this.#unjudged.delete(attempt);
      if (!this.#isDone) this.#advance(attempt);
    }
  }

  /** Whether the party's refusal is final. Only a failed round can succeed in another attempt. */
  #hasRefused(party: number): boolean {
    const refusal = this.#refusals.get(party);
    return refusal !== undefined && !(this.#work.key.needsRound && refusal.code === roundFailed);
  }

  #refused(refusal: ShareMessage, attempt: SentAttempt): void {
    const { party, node, code = "ERR_INTERNAL", reason = "", time } = refusal;
    let text = reason === "" ? "no reason given" : reason;
    if (code === "ERR_EXPIRED") text += `; ${compareClocks(node, Date.parse(time) - Date.now())}`;
    this.#refusals.set(party, { code, reason: text });
    this.#context.log.warn(
      { event: "node-refused", node, rid: this.rid, code, reason: text },
      "a node refused a request",
    );
    const missing = this.#hasRefused(party) ? [] : (refusal.missing ?? []);
    this.#addDisputes(disputesOfRefusal(this.#work, attempt.parties, party, missing), attempt);
  }

  #addDisputes(disputes: readonly Dispute[], attempt: SentAttempt): void {
    for (const nodes of disputes) {
      this.#disputes.set(nodes, attempt);
      this.#strategy.onDispute(nodes);
    }
  }

  /** Called after each answer. Finishes the run, fails it, or asks more parties. */
  #advance(attempt: SentAttempt): void {
    let combined;
    try {
      combined = attempt.tracker.tryCombine();
    } catch (error) {
      this.#failBy(error);
      return;
    }
    if (combined !== undefined) {
      this.#isDone = true;
      this.#won = attempt;
      this.#finish(combined);
      return;
    }
    this.#addDisputes(this.#strategy.disputesOf(attempt), attempt);
    // The answers to another attempt may still complete the run.
    if (this.#unjudged.size > 0) return;
    const possible = new Set([...this.#askableParties(), ...this.#waitingFor.keys()]).size;
    const kept = this.#strategy.keptShares?.contributors ?? 0;
    if (kept + possible < this.#work.key.threshold) {
      this.#fail(shortfallError(this.#shortfall));
      return;
    }
    if (possible === 0) {
      this.#failUncombined();
      return;
    }
    this.#ask(this.#strategy.missing([...this.#waitingFor.keys()]));
    if (this.#waitingFor.size === 0) this.#failUncombined();
  }

  #failUncombined(): void {
    if (this.#refusals.size > 0) {
      this.#fail(quorumError(this.#shortfall));
      return;
    }
    const text = "all nodes answered, but too many of their shares are invalid";
    this.#fail(new HsmError("ERR_COMBINE_FAILED", text));
  }

  #newTracker(): QuorumTracker {
    const { key, encoded, record } = this.#work;
    const { keyId, proposal, dealing } = record;
    const proof = proposal.proofs === "always" ? { keyId, epoch: dealing.epoch } : undefined;
    return new QuorumTracker(key, encoded, proof);
  }

  #accusations(): Accusation[] {
    return flattened(this.#trackers().map(({ accusations }) => accusations));
  }

  #trackers(): QuorumTracker[] {
    return [...new Set(this.#attempts.map(({ tracker }) => tracker))];
  }

  /**
   * The holders that may be asked. Excludes those that refused, sent an invalid share, or still owe an answer.
   */
  #askableParties(): number[] {
    const wrong = this.#accusations().map(({ party }) => party);
    const { keptShares } = this.#strategy;
    return holdersOf(this.#work.record).filter(
      (party) =>
        (!this.#waitingFor.has(party) || this.#waitsInVain(party) || this.#isHeldUp(party)) &&
        !this.#hasRefused(party) &&
        !wrong.includes(party) &&
        keptShares?.hasAnswered(party) !== true,
    );
  }

  /** Whether a live party's round lacks a quorum of live nodes. Its refusal could take five seconds. */
  #waitsInVain(party: number): boolean {
    const { needsRound, threshold } = this.#work.key;
    const { parties = [] } = this.#waitingFor.get(party) ?? {};
    const alive = parties.filter((one) => this.#context.health.isAlive(this.#nodeOf(one)));
    return needsRound && alive.includes(party) && alive.length < threshold;
  }

  /** Whether a live party's answer to a request for several keys is overdue. Another key may be the cause, so it is asked again. */
  #isHeldUp(party: number): boolean {
    const { message, atMs = 0 } = this.#waitingFor.get(party) ?? {};
    const waitMs = waitLimitMs(this.#work.deadlineMs - atMs) + refusalGraceMs;
    const isOverdue = message?.whole !== undefined && Date.now() - atMs > waitMs;
    return isOverdue && this.#context.health.isAlive(this.#nodeOf(party));
  }

  #isCulprit(node: string): boolean {
    return this.#context.book.isCulprit(node, toleratedCompromises(this.#work.key));
  }

  #tick(): void {
    const now = Date.now();
    if (this.#isDone) return;
    if (performance.now() >= this.#endsMs) {
      // If no request was acknowledged, the publication fails at the same deadline with the more accurate
      // error.
      if (this.#isRecorded) this.#fail(quorumError(this.#shortfall));
      return;
    }
    if (this.#unjudged.size > 0) return;
    const awaited = this.#waitingFor.size;
    this.#stopWaiting((_, { renewAtMs }) => now >= renewAtMs);
    const coming = [...this.#waitingFor.keys()].filter((party) => !this.#isLate(party, now));
    if (coming.length < awaited) this.#ask(this.#strategy.missing(coming));
    if (now >= this.#nextSearchMs) this.#search(now);
  }

  #isLate(party: number, now: number): boolean {
    const { health } = this.#context;
    const { atMs = now } = this.#waitingFor.get(party) ?? {};
    const waitedMs = now - atMs;
    const isDead = waitedMs > tickMs && !health.isAlive(this.#nodeOf(party));
    return isDead || waitedMs > health.responseTimeoutWithin(this.#work.deadlineMs - atMs);
  }

  #search(now: number): void {
    this.#nextSearchMs = now + searchMs;
    const { collector } = this.#context;
    for (const [party, { message }] of this.#waitingFor) {
      // If NATS is unreachable, the deadline ends the run.
      collector.fetch(this.#nodeOf(party), message).catch(() => undefined);
    }
  }

  /**
   * Judges the nodes after the caller has its outcome. A node that is silent in a failed round may be waiting for a peer
   * that withholds its round messages, so its silence counts against it only after its refusal is overdue.
   */
  async #conclude(quorum: readonly number[] | undefined): Promise<void> {
    const { health, collector, signal } = this.#context;
    const now = Date.now();
    const mayBeBlocked = (party: number, attempt: SentAttempt): boolean =>
      this.#work.key.needsRound &&
      attempt !== this.#won &&
      now < dueMs(attempt) &&
      health.isAlive(this.#nodeOf(party));
    this.#stopWaiting((party, attempt) => !mayBeBlocked(party, attempt));
    if (this.#waitingFor.size > 0 && !signal.aborted) {
      for (const [party, { atMs }] of this.#waitingFor) {
        health.overdue(this.#nodeOf(party), now - atMs);
      }
      await this.#allAnswered(Math.max(...[...this.#waitingFor.values()].map(dueMs)) - now);
    }
    // A closed session hears no answers, so silence means nothing.
    if (signal.aborted) this.#servedMs.clear();
    this.#stopWaiting(() => true);
    for (const { message } of this.#attempts) collector.forget(message, this.#take);
    if (quorum !== undefined) this.#reportDisputes(quorum);
  }

  /** Also resolves after `waitMs`, and when the session closes. */
  #allAnswered(waitMs: number): Promise<void> {
    const { signal } = this.#context;
    return new Promise((resolve) => {
      const end = (): void => {
        clearTimeout(timer);
        signal.removeEventListener("abort", end);
        resolve();
      };
      const timer = setTimeout(end, waitMs).unref();
      signal.addEventListener("abort", end);
      this.#onAllAnswered = end;
    });
  }

  #stopWaiting(isOver: (party: number, attempt: SentAttempt) => boolean): void {
    const now = Date.now();
    const { health } = this.#context;
    for (const [party, attempt] of this.#waitingFor) {
      if (!isOver(party, attempt)) continue;
      this.#waitingFor.delete(party);
      const [node, inputs, { atMs }] = [this.#nodeOf(party), this.#work.inputs.length, attempt];
      const shouldReport = health.stoppedWaiting(
        node,
        inputs,
        now - atMs,
        this.#othersMs(atMs, now),
      );
      if (shouldReport) this.#chargeSilent(party, attempt);
    }
  }

  /** Reports the nodes that keep failing while others sign. */
  #reportDisputes(quorum: readonly number[]): void {
    const { health, book } = this.#context;
    const { key, record } = this.#work;
    const isExplained = (node: string): boolean =>
      health.isOutOfService(node) || this.#isCulprit(node);
    const disputes = [...this.#disputes].filter(([nodes]) => !nodes.some(isExplained));
    const reported = health.disputes.settle({
      scheme: key.scheme,
      quorum: quorum.map((party) => this.#nodeOf(party)),
      disputes: disputes.map(([nodes]) => nodes),
      tolerated: Math.min(key.parties - key.threshold, toleratedCompromises(key)),
    });
    for (const one of reported) {
      const [, attempt] = disputes.find(([nodes]) => nodes.includes(one.node)) ?? [];
      if (attempt !== undefined) book.charge(disputeCharge(one, record, attempt));
    }
  }

  /** The time since the first answer to a request sent at or after `atMs`. Undefined if there was none. */
  #othersMs(atMs: number, now: number): number | undefined {
    const later = this.#attempts.filter((attempt) => attempt.atMs >= atMs);
    const served = later.flatMap(({ rid }) => this.#servedMs.get(rid) ?? []);
    return served.length === 0 ? undefined : now - Math.min(...served);
  }

  /** Reports the node only as a suspect, because its answer may have been lost in transit. */
  #chargeSilent(party: number, asked: SentAttempt): void {
    const node = this.#nodeOf(party);
    this.#context.book.charge({
      node,
      verdict: "suspect",
      code: "silent",
      text: `node ${node} sends heartbeats, but several requests to it in a row timed out`,
      evidence: [asked.message.whole ?? asked.message.hash],
      messages: [asked.message],
      rid: asked.rid,
      key: this.#work.record.keyId,
      party,
    });
  }

  #failBy(error: unknown): void {
    this.#fail(error instanceof Error ? error : new Error(String(error)));
  }

  /**
   * Reports a signed answer that does not match its request. Third parties cannot verify that, so it is a
   * suspicion.
   */
  #suspect({ body, hash, message }: Answer, request: SignedMessage | undefined): void {
    this.#context.book.charge({
      node: body.node,
      verdict: "suspect",
      code: "wrong-answer",
      text: `node ${body.node} answered request ${body.rid} with a message for a different request, key or party`,
      evidence: [hash],
      messages: [...(request === undefined ? [] : [request]), message],
      rid: body.rid,
      key: body.key,
    });
  }

  #nodeOf(party: number): string {
    return this.#work.record.dealing.parties[party - 1] ?? "";
  }

  get #shortfall(): Shortfall {
    const { record, key } = this.#work;
    const { threshold, parties } = key;
    const nodes = (ofParties: Iterable<number>): string[] =>
      [...ofParties].map((party) => this.#nodeOf(party));
    return {
      threshold,
      parties,
      holders: holdersOf(record).length,
      refusals: new Map([...this.#refusals].map(([party, one]) => [this.#nodeOf(party), one])),
      wrong: nodes(this.#accusations().map(({ party }) => party)),
      silent: nodes(this.#waitingFor.keys()),
      notAsked: nodes(this.#askableParties()),
      down: nodes(holdersOf(record)).filter((node) => !this.#context.health.isAlive(node)),
      waitedMs: Date.now() - this.#startedMs,
    };
  }
}

/** By then an honest node has answered, even if it waited for a peer in vain. */
function dueMs({ storedAtMs }: SentAttempt): number {
  return storedAtMs + maxAdaptiveTimeoutMs + refusalGraceMs;
}

function holdersOf({ state, dealing }: KeyRecord): readonly number[] {
  return state === "active" ? dealing.holders : [...dealing.accepted];
}

function sharesIn({ hash, body: { shares = [], proofs } }: Answer): PartyAnswer {
  return {
    hash,
    shares: shares.map(bytesOf),
    ...(proofs === undefined ? {} : { proofs: proofs.map(bytesOf) }),
  };
}

function bytesOf(text: string): Uint8Array {
  return fromBase64url(text, "share");
}
