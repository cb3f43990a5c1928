/** @module Checks whether a signing is complete, and whether an answer matches the request that it names. */
import { limitsViolation, type LimitClock } from "../../keys/limits.js";
import { policyViolation, zoneViolation } from "../../keys/policy.js";
import type { StoredMessage } from "../../streams/wire/envelope.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import type { Read } from "./admit.js";
import type { FindingCode, FindingFacts, Reporter } from "./findings.js";
import type { AuditedKey, KeyHistory } from "./key-history.js";
import { timeNear } from "./scope.js";
import type { AuditedAttempt, Signing } from "./signing-record.js";

/** Whether all expected messages have been read. */
export function isComplete(
  { request, attempts, closing }: Signing,
  { record }: AuditedKey,
): boolean {
  // Only a `sign` request has a closing event.
  if (closing === undefined && request.kind === "sign") return false;
  return attempts.every(({ body, answered }) =>
    body.parties.every((party) => answered.has(record.dealing.parties[party - 1] ?? "")),
  );
}

/** Reports every fault of an answer, and returns whether its shares can be verified against this request. */
export function checkAnswer(
  attempt: AuditedAttempt,
  keys: KeyHistory,
  { message, body }: Read<ShareMessage>,
  report: Reporter,
): boolean {
  const request = attempt.body;
  const key = keys.get(request.key, request.epoch, request.dealing);
  const reportFinding = (code: FindingCode, what: string): void =>
    report(answerFacts(code, attempt, { message, body }, what));

  if (body.request !== attempt.hash) {
    reportFinding(
      "AUDIT_SHARE_WRONG_REQUEST_HASH",
      "with a request hash that does not match the stored request",
    );
    return false;
  }
  if (slotOf(message) !== attempt.seat) {
    reportFinding(
      "AUDIT_SHARE_WRONG_TERMS",
      "on a subject that the client does not read answers from",
    );
  }
  if (key !== undefined && key.record.dealing.parties[body.party - 1] !== body.node) {
    reportFinding(
      "AUDIT_SHARE_WRONG_PARTY",
      `as party ${body.party}, which is not its party index`,
    );
    return false;
  }
  if (!request.parties.includes(body.party))
    reportFinding("AUDIT_SHARE_NOT_ASKED", "without being asked");
  if (
    body.key !== request.key ||
    body.epoch !== request.epoch ||
    body.client !== request.client ||
    body.session !== request.session
  ) {
    reportFinding(
      "AUDIT_SHARE_WRONG_TERMS",
      "with a different key, epoch or session than the request",
    );
    return false;
  }
  if (body.shares === undefined) return false;
  // This version cannot check answers for an unknown scheme.
  if (key !== undefined && key.key === undefined) return false;
  const kind = request.kind === "explain" ? "explanation" : "shares";
  if (body.kind !== kind || body.shares.length !== request.inputs.length) {
    reportFinding(
      "AUDIT_SHARE_WRONG_TERMS",
      `with the wrong kind or number of shares (${body.shares.length}, of kind ${body.kind})`,
    );
    return false;
  }
  if (body.proofs === undefined && needsProofs(request, key)) {
    reportFinding("AUDIT_WRONG_PROOF", "without the required share proofs");
  }
  if (Date.parse(body.time) > Date.parse(request.expires)) {
    reportFinding(
      "AUDIT_SHARE_AFTER_EXPIRY",
      `after the request had expired at ${request.expires}`,
    );
  }
  if (key === undefined) {
    const what =
      request.dealing === undefined
        ? "a key that was never proposed"
        : "shares of a dealing that is not recorded";
    reportFinding("AUDIT_SIGNED_WITH_INACTIVE_KEY", `with ${what}`);
    return false;
  }
  if (!keys.mayServe(request.client, key.record, body)) {
    reportFinding(
      "AUDIT_SHARE_AGAINST_POLICY",
      `although the client may not use token ${key.record.proposal.token}`,
    );
  }
  checkKeyUse(request, key, body, reportFinding);
  const unapproved = keys
    .guards(request.key)
    ?.violation(key.record, request, body, clockOfAnswer(body.time));
  if (unapproved !== undefined)
    reportFinding("AUDIT_SHARE_NOT_APPROVED", `without an approval: ${unapproved}`);
  return true;
}

/** Builds a finding about an answer to an attempt. */
export function answerFacts(
  code: FindingCode,
  { seq, body: request }: AuditedAttempt,
  { message, body }: Read<ShareMessage>,
  what: string,
): FindingFacts {
  return {
    code,
    stream: "THSM_SHARE",
    seq: [message.seq, seq],
    node: body.node,
    client: request.client,
    key: body.key,
    rid: body.rid,
    session: request.session,
    time: timeNear(request, body.time),
    text: `node ${body.node} answered request ${body.rid} of client ${request.client} at ${body.time} ${what}`,
  };
}

export function slotOf({ subject }: StoredMessage): string {
  return subject.slice(subject.lastIndexOf(".") + 1);
}

function needsProofs({ kind }: SignRequest, key: AuditedKey | undefined): boolean {
  if (key?.key !== undefined && key.key.verifyProof === undefined) return false;
  return kind === "explain" || key?.record.proposal.proofs === "always";
}

/** The highest `clockToleranceMs` of a node. The audit log does not show the actual setting. */
const marginMs = 600_000;

/** Widens the allowed expirations at both ends, because a node checks them some time before it dates its answer. */
export function clockOfAnswer(time: string): LimitClock {
  return { now: Date.parse(time) - marginMs, toleranceMs: 2 * marginMs };
}

function checkKeyUse(
  request: SignRequest,
  key: AuditedKey,
  { party, n, time }: ShareMessage,
  reportFinding: (code: FindingCode, what: string) => void,
): void {
  const { record, acceptedAt, erasedAt, zoneKnownAt } = key;
  const { kind } = request;
  const { limits } = record.proposal;
  const enforcesZone = n > (zoneKnownAt.get(party) ?? Infinity);
  const violation =
    policyViolation(request, record) ??
    (limits && limitsViolation(request, limits, clockOfAnswer(time))) ??
    (enforcesZone ? zoneViolation(request, record.proposal, "0.2.0") : undefined);
  if (violation !== undefined) {
    reportFinding(
      "AUDIT_SHARE_AGAINST_POLICY",
      `although the key's policy does not allow it: ${violation}`,
    );
  }
  // A test comes before activation, and the key may be abandoned after it.
  const isOfKey = request.epoch === record.dealing.epoch;
  const wasActive = isOfKey && (kind === "test" || key.activation !== undefined);
  if (!wasActive || n < (acceptedAt.get(party) ?? Infinity)) {
    const why = wasActive
      ? "before it had accepted its share"
      : `although epoch ${request.epoch} of the key was never active`;
    reportFinding("AUDIT_SIGNED_WITH_INACTIVE_KEY", why);
  }
  if (n > (erasedAt.get(party) ?? Infinity)) {
    reportFinding("AUDIT_SHARE_AFTER_ERASED", "after it had confirmed that its share was erased");
  }
}
