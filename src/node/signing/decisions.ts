/** @module Decides on a request for one key, or on one part of a request: it computes the shares, or says why it refuses. */
import { describeError, HsmError, RoundError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { toBase64url } from "../../util/encoding.js";
import { encodedInputs } from "../../keys/inputs.js";
import type { Logger } from "../../log.js";
import type { StoredMessage } from "../../streams/wire/envelope.js";
import { cutReason } from "../../streams/wire/fields.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import { receiptOf } from "../../streams/wire/rounds.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import type { GuardChecks } from "../keys/guard-checks.js";
import type { KeyEntry } from "../keys/key-directory.js";
import type { Checkpoints } from "../storage/checkpoints.js";
import type { HistoryCheck } from "../storage/history-check.js";
import type { ShareIndex, SigningKeys, PoolKey, ShareJob, SigningPool } from "../vault/index.js";
import { requireAllowed, requireTimely, requireWithinLimits } from "./policy.js";
import type { RateLimits } from "./rate-limits.js";
import { signWithRound, type SignedWithRound } from "./round-signing.js";
import type { Rounds } from "./rounds.js";
import type { RoundPlace } from "./shared-round.js";
import type { Fields } from "../../streams/wire/written.js";

export interface DecisionOptions {
  readonly cluster: Cluster;
  readonly store: ShareIndex;
  readonly guardChecks: Pick<GuardChecks, "appliesTo" | "requireApproved">;
  readonly keys: SigningKeys;
  readonly pool: SigningPool;
  readonly rounds: Rounds;
  readonly rates: RateLimits;
  readonly log: Logger;
  readonly maxRequestLifetimeMs: number;
  readonly clockToleranceMs: number;
  readonly historyCheck: Pick<HistoryCheck, "settled" | "require">;
  readonly checkpoints: Pick<Checkpoints, "requireSigned">;
  readonly now: () => number;
}

/** The fields of an answer that do not identify the request. */
export type AnswerContent = Pick<
  ShareMessage,
  "kind" | "shares" | "heard" | "proofs" | "code" | "reason" | "missing"
>;

export class SigningDecision {
  readonly #message: StoredMessage;
  readonly request: SignRequest;
  readonly key: KeyEntry;
  readonly #options: DecisionOptions;
  /** Set for a part of a request. */
  readonly #place: RoundPlace | undefined;
  #content: AnswerContent = internalRefusal;

  constructor(
    options: DecisionOptions,
    { message, body }: { readonly message: StoredMessage; readonly body: SignRequest },
    key: KeyEntry,
    place?: RoundPlace,
  ) {
    this.#options = options;
    this.#message = message;
    this.request = body;
    this.key = key;
    this.#place = place;
  }

  /** Never rejects. `isNew` is false if this node may have handled the request before. */
  async compute(isNew: boolean): Promise<void> {
    try {
      this.#content = await this.#shares(isNew);
    } catch (error) {
      this.#content = this.#refusal(error);
    } finally {
      this.#place?.leave();
    }
  }

  /**
   * Call this in the turn in which the answer is signed. Since the first check, the key may have been destroyed, the
   * request may have expired, or the audit log may have been altered.
   */
  conclude(): AnswerContent {
    try {
      if (this.#content.shares !== undefined) this.#check();
      return this.#content;
    } catch (error) {
      return this.#refusal(error);
    }
  }

  readonly #check = (): void => {
    const [message, { request, key }] = [this.#message, this];
    const { cluster, store, historyCheck, guardChecks, checkpoints, now } = this.#options;
    const { maxRequestLifetimeMs, clockToleranceMs } = this.#options;
    const storedAt = Date.parse(message.time);
    historyCheck.require();
    requireTimely(request, { now: now(), storedAt, maxRequestLifetimeMs });
    requireAllowed(request, key, cluster);
    requireWithinLimits(request, key, { now: now(), toleranceMs: clockToleranceMs });
    guardChecks.requireApproved(request, key);
    if (request.encoding === "checkpoint") checkpoints.requireSigned(request.inputs);
    if (!store.has(key.binding)) {
      throw new HsmError("ERR_KEY_NOT_ACTIVE", "this node holds no share of the key");
    }
  };

  async #shares(isNew: boolean): Promise<AnswerContent> {
    const [message, { request, key }] = [this.#message, this];
    const { rates, historyCheck } = this.#options;
    await historyCheck.settled();
    this.#check();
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
    const signed = await this.#sign({
      owner: key.record.proposal.token,
      key: await this.#poolKey(),
      encodedMessages,
      attempt: { request: message.hash, parties: request.parties },
      ...(isProven ? { proof } : {}),
      abortReason: () => failureOf(this.#check),
    });
    return {
      kind: request.kind === "explain" ? "explanation" : "shares",
      shares: signed.shares.map((share) => toBase64url(share)),
      ...(thresholdKey.wordsOf === undefined
        ? {}
        : ({ heard: signed.heard.map(receiptOf) } satisfies Fields<ShareMessage>)),
      ...(isProven
        ? ({ proofs: signed.proofs.map((one) => toBase64url(one)) } satisfies Fields<ShareMessage>)
        : {}),
    };
  }

  /** Computes the shares, after a round with the other parties if the scheme needs one. */
  async #sign(job: ShareJob): Promise<SignedWithRound> {
    const { pool, rounds, now } = this.#options;
    const { kind, parties, expires } = this.request;
    const thresholdKey = this.key.key();
    const { needsRound, anyQuorum, threshold } = thresholdKey;
    const place = needsRound && thresholdKey.wordsOf === undefined ? this.#place : undefined;
    if (place === undefined) this.#place?.leave();
    if (!needsRound) return { ...(await pool.sign(job)), heard: [] };
    if (kind === "explain") {
      const text =
        "this key has no share proofs, because its signature shares can be verified directly";
      throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
    }
    const dealt = this.key.record.dealing.parties;
    const asked = parties.toSorted((one, other) => one - other);
    const nodes = new Map(asked.map((party) => [party, dealt[party - 1] ?? ""]));
    const enough = anyQuorum ? threshold : nodes.size;
    const call = {
      request: this.#message.hash,
      nodes,
      enough,
      leftMs: Date.parse(expires) - now(),
    };
    return await signWithRound({ pool, rounds: place ?? rounds }, job, call);
  }

  async #poolKey(): Promise<PoolKey> {
    const { key } = this;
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

  #refusal(error: unknown): AnswerContent {
    const [{ log }, { key }] = [this.#options, this.request];
    if (!(error instanceof HsmError)) {
      log.error({ event: "signing-failed", key, error: describeError(error) }, "signing failed");
      return internalRefusal;
    }
    const { code, message: text } = error;
    // The share in memory is corrupt and unusable, and the copy on disk may be at risk too.
    if (code === "ERR_INVALID_KEY_SHARE")
      log.error(
        { event: "stopped", key, error: text },
        "key share is faulty: the node has stopped signing with this key",
      );
    const missing = error instanceof RoundError ? error.parties : [];
    return {
      kind: "refusal",
      code,
      reason: cutReason(text),
      ...(missing.length === 0 ? {} : ({ missing: [...missing] } satisfies Fields<ShareMessage>)),
    };
  }
}

const internalRefusal: AnswerContent = {
  kind: "refusal",
  code: "ERR_INTERNAL",
  reason: "signing failed; see the node's log",
};

export function failureOf(check: () => void): HsmError | undefined {
  try {
    check();
    return undefined;
  } catch (error) {
    if (error instanceof HsmError) return error;
    throw error;
  }
}
