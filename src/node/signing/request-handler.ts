/**
 * @module Answers each stored request once, with signature shares or a refusal. The answer is journaled, then
 * published, and only then is the request acknowledged. A request beyond its token's quota is acknowledged at once.
 */
import { describeError, HsmError, RoundError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { toBase64url } from "../../util/encoding.js";
import { encodedInputs } from "../../keys/inputs.js";
import type { Logger } from "../../log.js";
import { Counts } from "../../metrics/measures.js";
import type { Delivery } from "../../streams/consume.js";
import type { StoredMessage } from "../../streams/envelope.js";
import { cutReason, formatVersion } from "../../streams/fields.js";
import { readRequest, verifySender } from "../../streams/open.js";
import type { SignRequest } from "../../streams/requests.js";
import { receiptOf } from "../../streams/rounds.js";
import type { ShareMessage } from "../../streams/shares.js";
import { answerSubject, streamNames } from "../../streams/subjects.js";
import { parseJson } from "../../validation/validate.js";
import { requestName, type RememberedAnswer, type Answers } from "./answers.js";
import type { Checkpoints } from "../storage/checkpoints.js";
import type { HistoryGuard } from "../storage/history-guard.js";
import { FairQuota } from "./fair-quota.js";
import type { IgnoredMessages } from "../monitoring/ignored.js";
import { readEntry } from "../../streams/journal-segments.js";
import type { KeyDirectory, KeyEntry } from "../keys/key-directory.js";
import type { KeyStore } from "../keys/key-store.js";
import type { NodeOutbox, JournaledMessage } from "../storage/outbox.js";
import { requireAllowed, requireTimely, requireWithinLimits } from "./policy.js";
import type { RateLimits } from "./rate-limits.js";
import { signWithRound, type SignedWithRound } from "./round-signing.js";
import type { Rounds } from "./rounds.js";
import type { SigningKeys } from "./signing-keys.js";
import type { PoolKey, ShareJob, SigningPool } from "./signing-pool.js";
import type { GuardChecks } from "../keys/guard-checks.js";

const retryMs = 1000;
/**
 * Limits the requests that are unacknowledged until answered. It is below `max_ack_pending`, at which the
 * server stops delivering, so that other tokens' requests still arrive.
 */
const maxOpen = 1000;

export interface RequestHandlerOptions {
  readonly node: string;
  readonly cluster: Cluster;
  readonly directory: KeyDirectory;
  readonly store: KeyStore;
  readonly guardChecks: Pick<GuardChecks, "appliesTo" | "requireApproved">;
  readonly keys: SigningKeys;
  readonly pool: SigningPool;
  readonly rounds: Rounds;
  readonly rates: RateLimits;
  readonly answers: Answers;
  readonly outbox: NodeOutbox;
  readonly ignored: IgnoredMessages;
  readonly log: Logger;
  readonly maxRequestLifetimeMs: number;
  readonly clockToleranceMs: number;
  readonly guard: Pick<
    HistoryGuard,
    "noteDelivered" | "noteVerified" | "settled" | "require" | "breach"
  >;
  /**
   * The last request stored before the node started. A sequence number, because the server's clock may differ.
   */
  readonly requestsBefore: number;
  readonly checkpoints: Pick<Checkpoints, "requireSigned">;
  /** Reads THSM_KEY to its end. */
  readonly catchUp: () => Promise<void>;
  readonly now: () => number;
}

/** The fields of an answer that do not identify the request. */
type Content = Pick<
  ShareMessage,
  "kind" | "shares" | "heard" | "proofs" | "code" | "reason" | "missing"
>;

export class RequestHandler {
  /** Answers by kind, and refusals by error code. */
  readonly answers: Counts = new Counts();
  readonly #options: RequestHandlerOptions;
  readonly #inFlight = new Set<Promise<void>>();
  readonly #open = new FairQuota(maxOpen);
  /** Each client's newest request that was read ahead. Its answer may be forgotten before the consumer delivers it. */
  readonly #readAhead = new Map<string, number>();

  constructor(options: RequestHandlerOptions) {
    this.#options = options;
  }

  /** Starts to handle a request. Requests are handled concurrently. */
  handle(delivery: Delivery): void {
    const work = this.#handle(delivery).catch((error: unknown) => {
      const { log } = this.#options;
      log.warn(
        { event: "cannot-answer-now", seq: delivery.message.seq, error: describeError(error) },
        "cannot answer a request; retrying",
      );
      delivery.retry(retryMs);
    });
    this.#inFlight.add(work);
    void work.then(() => this.#inFlight.delete(work));
  }

  /** Resolves when all accepted requests are answered, and the answers are stored. */
  async idle(): Promise<void> {
    while (this.#inFlight.size > 0) await Promise.all(this.#inFlight);
  }

  async #handle(delivery: Delivery): Promise<void> {
    const { answers, guard, ignored } = this.#options;
    const { message } = delivery;
    guard.noteDelivered(message, this.#isSigned);
    let request: SignRequest;
    try {
      const plain = parseJson(message.payload);
      if (this.#isForOtherParties(plain)) {
        delivery.ack();
        return;
      }
      request = readRequest(message, plain);
    } catch (error) {
      ignored.count("ERR_INVALID_MESSAGE", describeError(error));
      delivery.ack();
      return;
    }
    const before = answers.get(requestName(request));
    if (before !== undefined) {
      await this.#repeat(before, delivery);
      return;
    }
    const owner = this.#ownerOf(request);
    const isWithinQuota = this.#open.take(owner, 1);
    // A request over its token's quota is not redelivered after a crash. Its client then asks another node.
    if (!isWithinQuota) delivery.ack();
    try {
      await this.#answerOnce(delivery, request);
    } finally {
      if (isWithinQuota) this.#open.give(owner, 1);
    }
    if (isWithinQuota) delivery.ack();
  }

  async #answerOnce(delivery: Delivery, request: SignRequest): Promise<void> {
    const { answers } = this.#options;
    const name = requestName(request);
    const answer = this.#answer(delivery, request);
    const pendingEntry = answer.then((one) => one?.entry);
    // Avoids an unhandled rejection. The failure is thrown below, and to any redelivery that awaits the entry.
    pendingEntry.catch(() => undefined);
    const { until, expiresTooFarAhead } = this.#retentionOf(request);
    const remember = (what: RememberedAnswer["entry"]): void => {
      const one = { request: delivery.message.hash, until, entry: what };
      if (expiresTooFarAhead) answers.setFar(name, one);
      else answers.set(name, one);
    };
    remember(pendingEntry);
    try {
      const given = await answer;
      await given?.stored;
      if (given === undefined) answers.delete(name);
      else remember(given.entry.place);
    } catch (error) {
      answers.delete(name);
      throw error;
    }
  }

  /** The owner for quotas and scheduling, which is the key's token. */
  #ownerOf({ key, client }: SignRequest): string {
    return this.#options.directory.find(key)?.record.proposal.token ?? `client ${client}`;
  }

  readonly #isSigned = (message: StoredMessage): boolean =>
    failureOf(() =>
      verifySender(this.#options.cluster, message, readRequest(message), "client"),
    ) === undefined;

  /** Many requests address only other parties. They are skipped without validation or a signature check. */
  #isForOtherParties(plain: unknown): boolean {
    if (typeof plain !== "object" || plain === null || !("key" in plain) || !("parties" in plain)) {
      return false;
    }
    const epoch = "epoch" in plain && typeof plain.epoch === "number" ? plain.epoch : undefined;
    const key =
      typeof plain.key === "string" ? this.#options.directory.find(plain.key, epoch) : undefined;
    return key !== undefined && Array.isArray(plain.parties) && !plain.parties.includes(key.party);
  }

  /** A redelivered request gets the same bytes again, never a second answer. */
  async #repeat(given: RememberedAnswer, delivery: Delivery): Promise<void> {
    const { ignored, outbox } = this.#options;
    const { message } = delivery;
    if (given.request !== message.hash) {
      ignored.count(
        "ERR_CONFLICT",
        `the request on ${message.subject} reuses the id of another request`,
      );
    } else {
      const entry = "path" in given.entry ? await readEntry(given.entry) : await given.entry;
      if (entry !== undefined) await outbox.publish(entry);
    }
    delivery.ack();
  }

  /** Undefined if the request is ignored. */
  async #answer(
    { message, isReadAhead }: Delivery,
    request: SignRequest,
  ): Promise<JournaledMessage | undefined> {
    const { cluster, directory, catchUp, guard, ignored, outbox, node } = this.#options;
    try {
      verifySender(cluster, message, request, "client");
    } catch (error) {
      const isOurs = error instanceof HsmError;
      ignored.count(isOurs ? error.code : "ERR_INTERNAL", describeError(error));
      return undefined;
    }
    const seen = guard.noteVerified(message);
    const handledUpTo = this.#readAhead.get(request.client) ?? this.#options.requestsBefore;
    if (isReadAhead) this.#readAhead.set(request.client, Math.max(handledUpTo, message.seq));
    if (seen === "copy") {
      // The original has been handled, so answering the copy could produce a second answer.
      ignored.count("ERR_CONFLICT", `request ${message.seq} is a duplicate of an earlier one`);
      return undefined;
    }
    let key = directory.find(request.key, request.epoch);
    // Catching up is pointless if the audit log was altered.
    const needsCatchUp =
      key === undefined || key.state === "proposed" || this.#options.guardChecks.appliesTo(key);
    if (needsCatchUp && guard.breach === undefined) {
      // The key's events may be stored but not yet applied here.
      await catchUp();
      key = directory.find(request.key, request.epoch);
    }
    // A request for an unknown epoch gets a refusal instead of being ignored.
    key ??= directory.find(request.key);
    if (key === undefined || !key.isAuthorised) {
      ignored.count("ERR_UNKNOWN_KEY", `request for unknown key ${request.key}`);
      return undefined;
    }
    if (!request.parties.includes(key.party)) return undefined;
    const isNew = seen === "new" && message.seq > handledUpTo;
    if (!isNew && this.#isOver(message, request)) {
      // It expired while this node or NATS was down. No client is waiting, and it may have been answered
      // already.
      ignored.count("ERR_EXPIRED", `the request expired at ${request.expires}`);
      return undefined;
    }
    if (!isNew && this.#options.answers.hasGaps) {
      // A second answer would count as misbehaviour.
      ignored.count("ERR_JOURNAL", `the lost journal may have an answer to request ${message.seq}`);
      return undefined;
    }
    key.noteRequest();
    const content = await this.#decide(message, request, key, isNew);
    this.answers.add(content.code ?? content.kind);
    const { client, session, rid } = request;
    const body: Omit<ShareMessage, "n" | "prev"> = {
      version: formatVersion,
      node,
      party: key.party,
      client,
      session,
      rid,
      key: request.key,
      epoch: request.epoch,
      ...content,
      request: message.hash,
      reqSeq: message.seq,
      time: new Date(this.#options.now()).toISOString(),
    };
    return await outbox.append(streamNames.shares, answerSubject(message.subject, node), body);
  }

  async #decide(
    message: StoredMessage,
    request: SignRequest,
    key: KeyEntry,
    isNew: boolean,
  ): Promise<Content> {
    const { cluster, store, rates, guard, checkpoints, now, log } = this.#options;
    const { maxRequestLifetimeMs } = this.#options;
    const storedAt = Date.parse(message.time);
    const check = (): void => {
      guard.require();
      requireTimely(request, { now: now(), storedAt, maxRequestLifetimeMs });
      requireAllowed(request, key, cluster);
      requireWithinLimits(request, key, {
        now: now(),
        toleranceMs: this.#options.clockToleranceMs,
      });
      this.#options.guardChecks.requireApproved(request, key);
      if (request.encoding === "checkpoint") checkpoints.requireSigned(request.inputs);
      if (!store.has(key.binding)) {
        throw new HsmError("ERR_KEY_NOT_ACTIVE", "this node holds no share of the key");
      }
    };
    try {
      await guard.settled();
      check();
      // The single test signature before activation does not count towards the rate limit.
      if (request.kind !== "test") await rates.take(key, request.inputs.length);
      const thresholdKey = key.key();
      if (thresholdKey.needsRound && !isNew) {
        // This node may have sent its round message already, and the round's secrets were only in memory.
        throw new RoundError(
          [],
          "this node may already have started a round for this request: send a new request",
        );
      }
      const encodedMessages = encodedInputs(request, thresholdKey);
      const isProven =
        thresholdKey.verifyProof !== undefined &&
        (request.kind === "explain" || key.record.proposal.proofs === "always");
      const proof = { keyId: request.key, epoch: request.epoch };
      const signed = await this.#sign(message, request, key, {
        owner: this.#ownerOf(request),
        key: await this.#poolKey(key),
        encodedMessages,
        attempt: { request: message.hash, parties: request.parties },
        ...(isProven ? { proof } : {}),
        abortReason: () => failureOf(check),
      });
      // While the threads worked, the key may have been destroyed, the request expired, or the audit log
      // altered.
      await guard.settled();
      check();
      return {
        kind: request.kind === "explain" ? "explanation" : "shares",
        shares: signed.shares.map((share) => toBase64url(share)),
        ...(thresholdKey.wordsOf === undefined ? {} : { heard: signed.heard.map(receiptOf) }),
        ...(isProven ? { proofs: signed.proofs.map((one) => toBase64url(one)) } : {}),
      };
    } catch (error) {
      if (error instanceof HsmError) {
        const { code, message: text } = error;
        // The share in memory is corrupt and unusable, and the copy on disk may be at risk too.
        if (code === "ERR_INVALID_KEY_SHARE")
          log.error(
            { event: "stopped", key: request.key, error: text },
            "key share is faulty: the node has stopped signing with this key",
          );
        const missing = error instanceof RoundError ? error.parties : [];
        return {
          kind: "refusal",
          code,
          reason: cutReason(text),
          ...(missing.length === 0 ? {} : { missing: [...missing] }),
        };
      }
      log.error(
        { event: "signing-failed", key: request.key, error: describeError(error) },
        "signing failed",
      );
      return {
        kind: "refusal",
        code: "ERR_INTERNAL",
        reason: "signing failed; see the node's log",
      };
    }
  }

  /**
   * Computes the shares for an admitted request, after a round with the other parties if the scheme needs one.
   */
  async #sign(
    { hash }: StoredMessage,
    { kind, parties, expires }: SignRequest,
    key: KeyEntry,
    job: ShareJob,
  ): Promise<SignedWithRound> {
    const { pool, rounds, now } = this.#options;
    if (!key.key().needsRound) return { ...(await pool.sign(job)), heard: [] };
    if (kind === "explain") {
      const text =
        "this key has no share proofs, because its signature shares can be verified directly";
      throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
    }
    const dealt = key.record.dealing.parties;
    const asked = parties.toSorted((one, other) => one - other);
    const nodes = new Map(asked.map((party) => [party, dealt[party - 1] ?? ""]));
    const { anyQuorum, threshold } = key.key();
    const enough = anyQuorum ? threshold : nodes.size;
    const call = { request: hash, nodes, enough, leftMs: Date.parse(expires) - now() };
    return await signWithRound({ pool, rounds }, job, call);
  }

  async #poolKey(key: KeyEntry): Promise<PoolKey> {
    try {
      return await this.#options.keys.get(key);
    } catch (cause) {
      if (cause instanceof HsmError && cause.code === "ERR_KEY_NOT_ACTIVE") throw cause;
      const { log } = this.#options;
      log.error(
        { event: "cannot-load-key-share", key: key.record.keyId, error: describeError(cause) },
        "cannot load key share",
      );
      // The cause's message names local files, so it is not sent to the client.
      throw new HsmError("ERR_INTERNAL", "this node cannot read its key share", { cause });
    }
  }

  /**
   * Whether a redelivered request has expired, or was refused because it expired too far ahead. Its answer may
   * have been forgotten, and must not be followed by another.
   */
  #isOver(message: StoredMessage, { expires }: SignRequest): boolean {
    const { now, maxRequestLifetimeMs, clockToleranceMs } = this.#options;
    const longest = Date.parse(message.time) + maxRequestLifetimeMs + clockToleranceMs;
    return !(Date.parse(expires) > now()) || longest < now();
  }

  /** How long to remember the request's answer. */
  #retentionOf(request: SignRequest): { until: number; expiresTooFarAhead: boolean } {
    const { now, maxRequestLifetimeMs, clockToleranceMs } = this.#options;
    const expires = Date.parse(request.expires);
    // An invalid date never expires.
    const until = Number.isNaN(expires) ? Infinity : expires + clockToleranceMs;
    return { until, expiresTooFarAhead: until > now() + maxRequestLifetimeMs + clockToleranceMs };
  }
}

function failureOf(check: () => void): HsmError | undefined {
  try {
    check();
    return undefined;
  } catch (error) {
    if (error instanceof HsmError) return error;
    throw error;
  }
}
