/**
 * @module Decides on a request for one key, or on one part of a request: it computes the shares, or says why it refuses.
 * `signPart` is the node's part of a signature, from top to bottom.
 */
import { catchRefusal, describeError, hasCode, HsmError, RoundError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { fromBase64url, toBase64url } from "../../base/util/encoding.js";
import { defined } from "../../base/util/lists.js";
import { encodedInputs } from "../../keys/inputs.js";
import type { Logger } from "../../base/log.js";
import type { PartyKey } from "../../scheme/index.js";
import type { StoredMessage } from "../../streams/wire/envelope.js";
import { cutReason } from "../../streams/wire/fields.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import { formatReceipt, type SignedRoundMessage } from "../../streams/wire/rounds.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import type { GuardChecks } from "../keys/guard-checks.js";
import type { KeyEntry } from "../keys/key-directory.js";
import type { Checkpoints } from "../storage/checkpoints.js";
import type { HistoryCheck } from "../storage/history-check.js";
import type {
  ShareIndex,
  SigningKeys,
  PoolKey,
  ShareJob,
  Signed,
  SigningPool,
} from "../vault/index.js";
import { requireAllowed, requireTimely, requireWithinLimits } from "./policy.js";
import type { RateLimits } from "./rate-limits.js";
import type { RoundCall, Rounds } from "./rounds.js";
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

/** A request for one key, or one part of a request for several, whose sender is verified. */
export interface AskedPart {
  readonly message: StoredMessage;
  readonly request: SignRequest;
  readonly key: KeyEntry;
  /** The part's place in the round that the parts of one request share. */
  readonly place: RoundPlace | undefined;
  /** False if this node may have handled the request before. */
  readonly isNew: boolean;
}

/** Returns the shares or a refusal, and never rejects. Pass the result through `conclude` before it leaves the node. */
export async function signPart(options: DecisionOptions, part: AskedPart): Promise<AnswerContent> {
  const { historyCheck, rates, pool } = options;
  const { message, request, key, place, isNew } = part;
  try {
    // 1. Check that the client may have this signature.
    await historyCheck.settled();
    requirePermitted(options, part);
    // The single test signature before activation does not count towards the rate limit.
    if (request.kind !== "test") await rates.take(key, request.inputs.length);
    const thresholdKey = key.key();
    if (thresholdKey.needsRound && !isNew) {
      // This node may have sent its round message already, and the round's secrets were only in memory.
      const text =
        "this node may already have started a round for this request: send a new request";
      throw new RoundError([], text);
    }

    // 2. Encode the inputs, and load the key share.
    const encodedMessages = encodedInputs(request, thresholdKey);
    const isProven =
      thresholdKey.verifyProof !== undefined &&
      (request.kind === "explain" || key.record.proposal.proofs === "always");
    const job: ShareJob = {
      owner: key.record.proposal.token,
      key: await loadKey(options, key),
      encodedMessages,
      attempt: { request: message.hash, parties: request.parties },
      ...(isProven ? { proof: { keyId: request.key, epoch: request.epoch } } : {}),
      abortReason: () => catchRefusal(() => void requirePermitted(options, part)),
    };
    // Only the ECDSA parts of a request share a round, and they must not wait for the other parts.
    const sharesRound = thresholdKey.needsRound && thresholdKey.wordsOf === undefined;
    if (!sharesRound) place?.leave();

    // 3. RSA: compute the signature shares.
    if (!thresholdKey.needsRound)
      return encodeShares(request, thresholdKey, job, await pool.sign(job), []);

    // 4. Ed25519 and ECDSA: commit to nonces, exchange the commitments with the other nodes, and then compute the shares.
    if (request.kind === "explain") {
      const text =
        "this key has no share proofs, because its signature shares can be verified directly";
      throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
    }
    const rounds = sharesRound && place !== undefined ? place : options.rounds;
    const call = planRound(part, thresholdKey, options.now());
    const round = await pool.open(job);
    try {
      const heard = await rounds.exchange({ words: round.words, ...call });
      const words = heard.map((one) => one?.body.words.map((word) => fromBase64url(word, "word")));
      return encodeShares(request, thresholdKey, job, await round.sign(words), defined(heard));
    } finally {
      round.erase();
    }
  } catch (error) {
    return refuse(options, part, error);
  } finally {
    place?.leave();
  }
}

/**
 * Checks the request again, and replaces its shares by a refusal if it fails. Call this in the turn in which the answer is
 * signed. Since the first check, the key may have been destroyed, the request may have expired, or the audit log may have been
 * altered.
 */
export function conclude(
  options: DecisionOptions,
  part: AskedPart,
  content: AnswerContent,
): AnswerContent {
  try {
    if (content.shares !== undefined) requirePermitted(options, part);
    return content;
  } catch (error) {
    return refuse(options, part, error);
  }
}

/** Applies every rule but the rate limit. @throws HsmError with the reason for a refusal */
function requirePermitted(options: DecisionOptions, { message, request, key }: AskedPart): void {
  const { cluster, store, historyCheck, guardChecks, checkpoints, now } = options;
  const { maxRequestLifetimeMs, clockToleranceMs } = options;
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
}

async function loadKey({ keys, log }: DecisionOptions, key: KeyEntry): Promise<PoolKey> {
  try {
    return await keys.get(key);
  } catch (cause) {
    if (hasCode(cause, "ERR_KEY_NOT_ACTIVE")) throw cause;
    log.error(
      { event: "cannot-load-key-share", key: key.record.keyId, error: describeError(cause) },
      "cannot load key share",
    );
    // The cause's message names local files, so it is not sent to the client.
    throw new HsmError("ERR_INTERNAL", "this node cannot read its key share", { cause });
  }
}

/** Names the nodes of the round, and how many of them it needs. */
function planRound(
  { message, request, key }: AskedPart,
  { anyQuorum, threshold }: PartyKey,
  now: number,
): Omit<RoundCall, "words"> {
  const holders = key.record.dealing.parties;
  const asked = request.parties.toSorted((one, other) => one - other);
  const nodes = new Map(asked.map((party) => [party, holders[party - 1] ?? ""]));
  const enough = anyQuorum ? threshold : nodes.size;
  return { request: message.hash, nodes, enough, leftMs: Date.parse(request.expires) - now };
}

/** Writes signature shares as an answer. `heard` has the round messages that they depend on, in party order. */
function encodeShares(
  request: SignRequest,
  thresholdKey: PartyKey,
  job: ShareJob,
  { shares, proofs }: Signed,
  heard: readonly SignedRoundMessage[],
): AnswerContent {
  return {
    kind: request.kind === "explain" ? "explanation" : "shares",
    shares: shares.map((share) => toBase64url(share)),
    ...(thresholdKey.wordsOf &&
      ({ heard: heard.map(formatReceipt) } satisfies Fields<ShareMessage>)),
    ...(job.proof &&
      ({ proofs: proofs.map((proof) => toBase64url(proof)) } satisfies Fields<ShareMessage>)),
  };
}

/** Turns an error into a refusal, and logs it if the fault is this node's. */
function refuse({ log }: DecisionOptions, { request }: AskedPart, error: unknown): AnswerContent {
  const { key } = request;
  if (!(error instanceof HsmError)) {
    log.error({ event: "signing-failed", key, error: describeError(error) }, "signing failed");
    return { kind: "refusal", code: "ERR_INTERNAL", reason: "signing failed; see the node's log" };
  }
  const { code, message: text } = error;
  // The share in memory is corrupt and unusable, and the copy on disk may be at risk too.
  if (code === "ERR_INVALID_KEY_SHARE")
    log.error(
      { event: "stopped", key, error: text },
      "key share is faulty: the node has stopped signing with this key",
    );
  const refusal = { kind: "refusal", code, reason: cutReason(text) } as const;
  if (!(error instanceof RoundError) || error.parties.length === 0) return refusal;
  return { ...refusal, ...({ missing: [...error.parties] } satisfies Fields<ShareMessage>) };
}
