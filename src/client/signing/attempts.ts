/**
 * @module What a signing run knows: its attempts, their answers, and which parties it may still ask. A node that may
 * still answer is not asked again, because it reads the requests that it missed.
 */
import { toleratedCompromises } from "../../keys/group-key.js";
import { QuorumTracker, type Accusation } from "../../scheme/index.js";
import { waitLimitMs } from "../../base/util/adaptive-timeout.js";
import { flattened } from "../../base/util/lists.js";
import type { Bus } from "../bus.js";
import { maxClockOffsetMs } from "../clocks.js";
import type { Answer } from "./collector.js";
import type { Dispute } from "./disputes.js";
import type { Refusal, Shortfall } from "./shortfall.js";
import type { PublishedRequest, Work } from "./work.js";

/** How often a run looks for late nodes. */
export const tickMs = 50;
/** Time for a node to store and send its refusal after it has stopped waiting for a peer. */
export const refusalGraceMs = 1000;

export interface Attempt extends PublishedRequest {
  /** The parties that have not answered yet. */
  readonly silent: Set<number>;
  readonly atMs: number;
  /** When the request was stored, if that is known. */
  storedAtMs?: number;
  /** When the first answer arrived. */
  servedAtMs: number;
  /** Shared by all attempts whose answers can be combined. */
  readonly tracker: QuorumTracker;
  /** When the request must be replaced, if it expires before the run's deadline. */
  readonly renewAtMs: number;
}

export interface Contribution {
  readonly answer: Answer;
  readonly attempt: Attempt;
  readonly tookMs: number;
}

export class Attempts {
  readonly work: Work;
  readonly bus: Bus;
  readonly startedMs: number = Date.now();
  readonly all: Attempt[] = [];
  /** Each party's first answer with shares: one per attempt if attempts cannot be combined. */
  readonly contributions: Contribution[] = [];
  readonly refusals: Map<number, Refusal> = new Map();
  /** Party → the attempt whose answer it owes. */
  readonly waitingFor: Map<number, Attempt> = new Map();
  readonly disputes: Map<Dispute, Attempt> = new Map();

  constructor(work: Work, bus: Bus) {
    this.work = work;
    this.bus = bus;
  }

  /** The id of the first request, which identifies the run. */
  get rid(): string {
    return this.all[0]?.fields.rid ?? "";
  }

  /** Whether NATS has acknowledged at least one request. */
  get isRecorded(): boolean {
    return this.all.some(({ storedAtMs }) => storedAtMs !== undefined);
  }

  /** The shares that still count in the next attempt. Only RSA shares from different requests combine. */
  get keptShares(): QuorumTracker | undefined {
    return this.work.key.mixesAttempts ? this.all[0]?.tracker : undefined;
  }

  get trackers(): QuorumTracker[] {
    return [...new Set(this.all.map(({ tracker }) => tracker))];
  }

  get accusations(): Accusation[] {
    return flattened(this.trackers.map(({ accusations }) => accusations));
  }

  add(request: PublishedRequest): Attempt {
    const { health } = this.bus;
    const { inputs, deadlineMs } = this.work;
    const { parties, expires } = request.fields;
    const expiresMs = Date.parse(expires);
    const attempt = {
      ...request,
      silent: new Set(parties),
      atMs: Date.now(),
      servedAtMs: Infinity,
      tracker: this.keptShares ?? this.#createTracker(),
      renewAtMs: expiresMs < Math.floor(deadlineMs) ? expiresMs - maxClockOffsetMs : Infinity,
    };
    this.all.push(attempt);
    for (const party of parties) {
      const node = this.nodeOf(party);
      this.refusals.delete(party);
      if (this.waitingFor.has(party)) health.stoppedWaiting(node, inputs.length, 0, undefined);
      this.waitingFor.set(party, attempt);
      health.asked(node, inputs.length);
    }
    return attempt;
  }

  readonly nodeOf = (party: number): string => this.work.record.dealing.parties[party - 1] ?? "";

  readonly isCulprit = (node: string): boolean =>
    this.bus.book.isCulprit(node, toleratedCompromises(this.work.key));

  readonly isAlive = (party: number): boolean => this.bus.health.isAlive(this.nodeOf(party));

  isLate(party: number): boolean {
    const atMs = this.waitingFor.get(party)?.atMs ?? Date.now();
    const waitedMs = Date.now() - atMs;
    const isDead = waitedMs > tickMs && !this.isAlive(party);
    return isDead || waitedMs > this.bus.health.responseTimeoutWithin(this.work.deadlineMs - atMs);
  }

  /** Whether an honest node may still be waiting for a peer in this attempt. */
  isWithinLimit({ atMs }: Attempt): boolean {
    return Date.now() - atMs < waitLimitMs(this.work.deadlineMs - atMs) + refusalGraceMs;
  }

  /** Whether the party's refusal is final. Only a failed round can succeed in another attempt. */
  hasRefused(party: number): boolean {
    const code = this.refusals.get(party)?.code;
    return code !== undefined && !(this.work.key.needsRound && code === "ERR_ROUND_FAILED");
  }

  /** The holders that may be asked. Excludes those that refused, sent an invalid share, or still owe an answer. */
  listAskable(): number[] {
    const wrong = this.accusations.map(({ party }) => party);
    return this.#holders.filter(
      (party) =>
        !this.#isAwaited(party) &&
        !this.hasRefused(party) &&
        !wrong.includes(party) &&
        this.keptShares?.hasAnswered(party) !== true,
    );
  }

  get shortfall(): Shortfall {
    const { threshold, parties } = this.work.key;
    const { nodeOf } = this;
    return {
      threshold,
      parties,
      holders: this.#holders.length,
      refusals: new Map([...this.refusals].map(([party, refusal]) => [nodeOf(party), refusal])),
      wrong: this.accusations.map(({ party }) => nodeOf(party)),
      silent: [...this.waitingFor.keys()].map(nodeOf),
      notAsked: this.listAskable().map(nodeOf),
      down: this.#holders.filter((party) => !this.isAlive(party)).map(nodeOf),
      waitedMs: Date.now() - this.startedMs,
    };
  }

  /** Whether the party owes an answer, and a new request would not get one sooner. */
  #isAwaited(party: number): boolean {
    const attempt = this.waitingFor.get(party);
    if (attempt === undefined) return false;
    if (!this.isAlive(party)) return true;
    // If its round lacks a quorum of live nodes, its refusal could take five seconds.
    const { needsRound, threshold } = this.work.key;
    if (needsRound && attempt.fields.parties.filter(this.isAlive).length < threshold) return false;
    // In a request for several keys, another key may hold up the answer.
    return attempt.message.whole === undefined || this.isWithinLimit(attempt);
  }

  get #holders(): readonly number[] {
    const { state, dealing } = this.work.record;
    return state === "active" ? dealing.holders : [...dealing.accepted];
  }

  #createTracker(): QuorumTracker {
    const { key, inputs, record } = this.work;
    const { keyId, proposal, dealing } = record;
    const proof = proposal.proofs === "always" ? { keyId, epoch: dealing.epoch } : undefined;
    return new QuorumTracker(
      key,
      inputs.map(({ encoded }) => encoded),
      proof,
    );
  }
}
