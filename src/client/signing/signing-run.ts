/**
 * @module Obtains the signatures for one batch. It takes the nodes' answers, and makes further attempts if a node is
 * late, refuses or sends an invalid share.
 */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { codeOf, HsmError } from "../../base/errors.js";
import { requestedDealing } from "../../keys/dealing.js";
import type { Combined, PartyAnswer } from "../../scheme/index.js";
import { maxAdaptiveTimeoutMs } from "../../base/util/adaptive-timeout.js";
import { fromBase64url, toBase64url, toHex } from "../../base/util/encoding.js";
import { defined, flattened } from "../../base/util/lists.js";
import type { Incident } from "../blame/inquiry.js";
import type { Bus } from "../bus.js";
import { maxClockOffsetMs } from "../clocks.js";
import { chooseParties } from "./attempt-strategies.js";
import { Attempts, refusalGraceMs, tickMs, type Attempt, type Contribution } from "./attempts.js";
import { prepareInBackground } from "./background.js";
import type { Answer } from "./collector.js";
import type { SessionRecord } from "./session-record.js";
import { acknowledgementMs, quorumError, shortfallError } from "./shortfall.js";
import {
  judgeRefusal,
  judgeUncombined,
  reportDisputes,
  reportMismatch,
  stopWaiting,
} from "./verdicts.js";
import type { Outcome, PublishedRequest, RequestFields, RequestTerms, Work } from "./work.js";

/** How often the stream is searched for answers that the subscription may have missed. */
const searchMs = 1000;
/** By default, nodes refuse a request that expires more than 120 s ahead. */
const lifetimeMs = 120_000 - maxClockOffsetMs;

/** What a run needs of its session. */
export interface RunContext {
  readonly bus: Bus;
  readonly session: string;
  readonly auditTrail: SessionRecord;
  /** Fires when the session closes. */
  readonly signal: AbortSignal;
}

/** The signatures, and the attempt that completed them. */
interface Success extends Combined {
  readonly attempt: Attempt;
}

export class SigningRun {
  readonly attempts: Attempts;
  /** All requests of this run, including those for share proofs. */
  readonly requests: PublishedRequest[] = [];
  readonly #context: RunContext;
  /** The deadline by the monotonic clock. */
  readonly #endsMs: number;
  readonly #done = Promise.withResolvers<Success>();
  #isDone = false;
  #onAllAnswered: (() => void) | undefined;
  /** The attempts whose latest answers `#advance` has not seen yet. */
  readonly #unjudged = new Set<Attempt>();
  #nextSearchMs = Date.now() + searchMs;

  constructor(work: Work, context: RunContext) {
    this.attempts = new Attempts(work, context.bus);
    this.#context = context;
    this.#endsMs = performance.now() + work.deadlineMs - Date.now();
  }

  /** Writes the request of the next attempt. */
  draftRequest(parties: number[]): RequestFields {
    const { work, bus, all, nodeOf, isCulprit } = this.attempts;
    const rid = toBase64url(randomBytes(16));
    for (const node of parties.map(nodeOf).filter(isCulprit)) {
      bus.log.warn(
        { event: "a-culprit-is-asked", node, rid },
        "sending a request to a culprit, because there is no quorum without it",
      );
    }
    return {
      ...describeInputs(work),
      kind: work.kind,
      rid,
      parties,
      expires: new Date(Math.min(work.deadlineMs, Date.now() + lifetimeMs)).toISOString(),
      attempt: all.length + 1,
      of: all[0]?.fields.rid,
    };
  }

  /**
   * Waits for the answers to this key's part of the first request, and makes further attempts until they combine.
   * `used` has the answers that made the signatures.
   * @throws QuorumError, or HsmError with the code of a refusal when so many parties refused that
   * no quorum is left; `ERR_STREAM_FULL`, `ERR_BROKER_UNREACHABLE` of the publication
   */
  async combine(parts: readonly PublishedRequest[]): Promise<Outcome & { used: Contribution[] }> {
    const { work, bus, contributions, startedMs } = this.attempts;
    const { signal } = this.#context;
    for (const part of parts.filter(({ fields }) => fields.key === work.record.keyId)) {
      this.requests.push(part);
      void this.#expect(part);
    }
    const abort = (): void =>
      this.#done.reject(new HsmError("ERR_ABORTED", "the session was closed"));
    signal.addEventListener("abort", abort);
    const timer = setInterval(() => this.#tick(), tickMs);
    let won: Attempt | undefined;
    let signers: readonly number[] | undefined;
    try {
      const { signatures, quorum, attempt } = await this.#done.promise;
      won = attempt;
      // Return signatures only after their requests are stored.
      await Promise.all(this.requests.map(({ stored }) => stored));
      signers = quorum;
      const used = contributions.filter(
        (one) => one.attempt.tracker === attempt.tracker && quorum.includes(one.answer.body.party),
      );
      for (const { tookMs } of used) bus.health.contributed(tookMs);
      return {
        signatures,
        quorum,
        used,
        rid: this.attempts.rid,
        elapsedMs: Date.now() - startedMs,
      };
    } finally {
      this.#isDone = true;
      clearInterval(timer);
      signal.removeEventListener("abort", abort);
      void this.#conclude(won, signers);
    }
  }

  /** Publishes a further request of this run. @throws HsmError `ERR_NOT_LOGGED_IN` */
  readonly publish = (fields: RequestFields, deadlineMs: number): PublishedRequest => {
    const [request] = this.#context.auditTrail.request([fields], deadlineMs);
    this.requests.push(request);
    return request;
  };

  /** Releases the requests' slots, each of which becomes free when no node can answer on it any more. */
  releaseSlots(): void {
    const { work, bus, all, nodeOf } = this.attempts;
    for (const { message, leave } of this.requests) {
      // Any node may still answer a request for share proofs.
      const silent = all.find((attempt) => attempt.message === message)?.silent;
      void leave(() => {
        const nodes = silent === undefined ? work.record.dealing.parties : [...silent].map(nodeOf);
        return bus.collector.silence(message, nodes, work.deadlineMs + maxClockOffsetMs);
      });
    }
  }

  /** The evidence for an inquiry, once the run has ended. Undefined if no share was invalid. */
  get incident(): Incident | undefined {
    const { work, rid, all, contributions, trackers, accusations } = this.attempts;
    const suspects = [...new Set(flattened(trackers.map((tracker) => tracker.suspects)))];
    if (accusations.length + suspects.length === 0) return undefined;
    return {
      record: work.record,
      terms: describeInputs(work),
      rid,
      requests: all.map(({ message }) => message),
      answers: contributions.map(({ answer }) => answer),
      accused: accusations,
      suspects,
    };
  }

  /** Asks further parties, unless those in `coming` suffice. With nobody left to ask, the run waits for those already asked. */
  #ask(coming: readonly number[]): void {
    const parties = chooseParties(this.attempts, coming);
    if (parties.length === 0) return;
    try {
      void this.#expect(this.publish(this.draftRequest(parties), this.attempts.work.deadlineMs));
    } catch (error) {
      // The identity may have been locked meanwhile. We may be called by a timer: do not throw.
      this.#done.reject(error);
    }
  }

  /** Listens for the answers to a request, and waits until it is stored. */
  async #expect(request: PublishedRequest): Promise<void> {
    const { collector, health } = this.#context.bus;
    const attempt = this.attempts.add(request);
    collector.expect(request.message, request.fields.rid, this.#take);
    try {
      await request.stored;
      attempt.storedAtMs = Date.now();
    } catch (error) {
      this.#done.reject(this.#wasSentTooLate(error) ? quorumError(this.attempts.shortfall) : error);
    }
    health.stored(Date.now() - attempt.atMs);
  }

  /** A run without a quorum sends requests until its deadline. If only the last ones are unacknowledged, NATS is not the cause. */
  #wasSentTooLate(error: unknown): boolean {
    const { work, all, isRecorded } = this.attempts;
    const lateMs = work.deadlineMs - acknowledgementMs;
    const areLate = all.every(({ storedAtMs, atMs }) => storedAtMs !== undefined || atMs > lateMs);
    return codeOf(error) === "ERR_BROKER_UNREACHABLE" && isRecorded && areLate;
  }

  readonly #take = (answer: Answer): void => {
    const { work, bus, all, waitingFor, contributions, nodeOf } = this.attempts;
    const { body } = answer;
    const { party, request } = body;
    const attempt = all.find(({ fields }) => fields.rid === body.rid);
    const isOurs =
      attempt !== undefined &&
      attempt.message.hash === request &&
      attempt.fields.parties.includes(party) &&
      body.key === work.record.keyId &&
      body.epoch === work.record.dealing.epoch &&
      nodeOf(party) === body.node;
    if (!isOurs) {
      if (!this.#isDone) reportMismatch(this.attempts, attempt, answer);
      return;
    }
    // Only a party's first answer to an attempt counts.
    if (!attempt.silent.delete(party)) return;
    const now = Date.now();
    const isRefusal = body.kind === "refusal";
    // The party is asked again, because this request has expired or is about to.
    if (isRefusal && now >= attempt.renewAtMs) return;
    attempt.servedAtMs = Math.min(attempt.servedAtMs, now);
    const tookMs = now - (attempt.storedAtMs ?? attempt.atMs);
    if (waitingFor.get(party)?.tracker === attempt.tracker) {
      waitingFor.delete(party);
      bus.health.answered(body.node, work.inputs.length, tookMs);
    }
    if (isRefusal) judgeRefusal(this.attempts, attempt, body);
    if (this.#isDone) {
      if (waitingFor.size === 0) this.#onAllAnswered?.();
      return;
    }
    if (!isRefusal && !attempt.tracker.hasAnswered(party)) {
      contributions.push({ answer, attempt, tookMs });
      attempt.tracker.add(party, readShares(answer), { request, parties: attempt.fields.parties });
    }
    void this.#verify(attempt);
  };

  /** Answers that arrive while other threads verify are judged afterwards, because the run may have succeeded. */
  async #verify(answered: Attempt): Promise<void> {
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

  /** Called after each answer. Finishes the run, fails it, or asks more parties. */
  #advance(attempt: Attempt): void {
    const { attempts } = this;
    const { work, waitingFor, refusals, keptShares } = attempts;
    let combined;
    try {
      combined = attempt.tracker.tryCombine();
    } catch (error) {
      this.#done.reject(error);
      return;
    }
    if (combined !== undefined) {
      this.#isDone = true;
      this.#done.resolve({ ...combined, attempt });
      return;
    }
    judgeUncombined(attempts, attempt);
    // The answers to another attempt may still complete the run.
    if (this.#unjudged.size > 0) return;
    const possible = new Set([...attempts.listAskable(), ...waitingFor.keys()]).size;
    if ((keptShares?.contributors ?? 0) + possible < work.key.threshold) {
      this.#done.reject(shortfallError(attempts.shortfall));
      return;
    }
    this.#ask([...waitingFor.keys()]);
    if (waitingFor.size > 0) return;
    const text = "all nodes answered, but too many of their shares are invalid";
    if (refusals.size > 0) this.#done.reject(quorumError(attempts.shortfall));
    else this.#done.reject(new HsmError("ERR_COMBINE_FAILED", text));
  }

  #tick(): void {
    const { attempts } = this;
    const { bus, waitingFor, nodeOf } = attempts;
    const now = Date.now();
    if (this.#isDone) return;
    if (performance.now() >= this.#endsMs) {
      // If no request was acknowledged, the publication fails at the same deadline with the more accurate
      // error.
      if (attempts.isRecorded) this.#done.reject(quorumError(attempts.shortfall));
      return;
    }
    if (this.#unjudged.size > 0) return;
    const awaited = waitingFor.size;
    for (const [party, attempt] of waitingFor)
      if (now >= attempt.renewAtMs) stopWaiting(attempts, party, attempt);
    const coming = [...waitingFor.keys()].filter((party) => !attempts.isLate(party));
    if (coming.length < awaited) this.#ask(coming);
    if (now < this.#nextSearchMs) return;
    this.#nextSearchMs = now + searchMs;
    // If NATS is unreachable, the deadline ends the run.
    for (const [party, { message }] of waitingFor)
      bus.collector.fetch(nodeOf(party), message).catch(() => undefined);
  }

  /**
   * Judges the nodes after the caller has its outcome. A node that is silent in a failed round may be waiting for a peer
   * that withholds its round messages, so its silence counts against it only after its refusal is overdue.
   */
  async #conclude(won: Attempt | undefined, quorum: readonly number[] | undefined): Promise<void> {
    const { attempts } = this;
    const { work, bus, all, waitingFor, nodeOf } = attempts;
    const { signal } = this.#context;
    const now = Date.now();
    let untilMs = now;
    for (const [party, attempt] of waitingFor) {
      // By then an honest node has answered, even if it waited for a peer in vain.
      const dueMs = (attempt.storedAtMs ?? attempt.atMs) + maxAdaptiveTimeoutMs + refusalGraceMs;
      const mayBeBlocked = work.key.needsRound && attempt !== won && now < dueMs;
      if (mayBeBlocked && attempts.isAlive(party)) untilMs = Math.max(untilMs, dueMs);
      else stopWaiting(attempts, party, attempt);
    }
    if (waitingFor.size > 0 && !signal.aborted) {
      for (const [party, { atMs }] of waitingFor) bus.health.overdue(nodeOf(party), now - atMs);
      await this.#awaitAnswers(untilMs - now);
    }
    // A closed session hears no answers, so silence means nothing.
    if (signal.aborted) for (const attempt of all) attempt.servedAtMs = Infinity;
    for (const [party, attempt] of waitingFor) stopWaiting(attempts, party, attempt);
    for (const { message } of all) bus.collector.forget(message, this.#take);
    if (quorum !== undefined) reportDisputes(attempts, quorum);
  }

  /** Resolves when all have answered, after `waitMs`, or when the session closes. */
  async #awaitAnswers(waitMs: number): Promise<void> {
    const answered = new AbortController();
    this.#onAllAnswered = () => answered.abort();
    const signal = AbortSignal.any([answered.signal, this.#context.signal]);
    await delay(waitMs, undefined, { signal, ref: false }).catch(() => undefined);
  }
}

/** The fields that describe the inputs, which are the same in every request of a run. */
function describeInputs({ record, encoding, hash, inputs }: Work): RequestTerms {
  const preimages = defined(inputs.map(({ preimage }) => preimage));
  const salts = defined(inputs.map(({ salt }) => salt));
  return {
    key: record.keyId,
    epoch: record.dealing.epoch,
    dealing: requestedDealing(record.dealing),
    algorithm: record.proposal.algorithm,
    scheme: record.proposal.scheme,
    encoding,
    hash,
    inputs: inputs.map(({ data }) => toHex(data)),
    preimages: preimages.length > 0 ? preimages.map(toHex) : undefined,
    salts: salts.length > 0 ? salts.map(toHex) : undefined,
  };
}

function readShares({ hash, body: { shares = [], proofs = [] } }: Answer): PartyAnswer {
  return { hash, shares: shares.map(decodeShare), proofs: proofs.map(decodeShare) };
}

function decodeShare(text: string): Uint8Array {
  return fromBase64url(text, "share");
}
