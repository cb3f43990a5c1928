/** @module Turns the verdict on one signing into findings. */
import type { Cluster } from "../../identity/cluster.js";
import type { SigningResult } from "../../streams/wire/audit-events.js";
import { rotatedStreams } from "../../streams/layout/eviction.js";
import type { Blames } from "./blames.js";
import { lackAt, type FindingCode, type FindingFacts, type Reporter } from "./findings.js";
import type { AuditedKey } from "./key-history.js";
import { limitOfProof } from "../../keys/evidence/evidence.js";
import type { SigningAssessment } from "../../keys/evidence/recombine.js";
import { timeNear } from "./scope.js";
import { judgeRoundMessages, type RoundVerdict } from "../../keys/evidence/round-messages.js";
import type { SigningJob } from "../../keys/evidence/signing-job.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import type { Signing } from "./signing-record.js";

/** The job that verifies a signing. Undefined if there is no usable key. */
export function jobOf(
  signing: Signing,
  key: AuditedKey | undefined,
  recombine: boolean,
): SigningJob | undefined {
  const terms = signing.request;
  if (key?.key === undefined) return undefined;
  const result = resultOf(signing);
  return {
    key: key.key,
    terms,
    answers: signing.answers,
    ...omitUndefined({ result }),
    // Always recombine tests, because activations depend on them. Without a result, only shares show what was
    // signed.
    recombine: recombine || terms.kind === "test" || result === undefined,
  };
}

/** Whether every input of the signing is known to have a valid signature. */
export function isSigned(signing: Signing, verdict: SigningAssessment): boolean {
  return verdict.valid === signing.request.inputs.length;
}

interface ReportContext {
  readonly cluster: Cluster;
  readonly blames: Blames;
  readonly report: Reporter;
}

/** Reports what is wrong with a settled signing. */
export function reportSigning(
  signing: Signing,
  key: AuditedKey | undefined,
  verdict: SigningAssessment | undefined,
  context: ReportContext,
): void {
  const { cluster, blames } = context;
  const { request } = signing;
  const { rid, client, key: keyId, session, expires } = request;
  const time = timeNear(request, signing.closing?.body.time);
  // Every finding below is about this signing.
  const report: Reporter = (facts, lack) =>
    context.report({ client, key: keyId, rid, session, time, ...facts }, lack);
  const atRequest = { stream: "THSM_REQ", seq: [signing.seq] } as const;
  const subject = `request ${rid} of client ${client}, valid until ${expires},`;

  if (key === undefined) {
    const text = `${subject} is for key ${keyId}, which was never proposed`;
    report({ ...atRequest, code: "AUDIT_REQUEST_UNKNOWN_KEY", text });
  }
  const made = verdict?.unrecorded.length ?? 0;
  const isFailed = signing.closing?.body.type === "failure";
  if (request.kind === "sign" && (signing.closing === undefined || (isFailed && made > 0))) {
    const ended = isFailed ? "is recorded as failed" : "has no recorded result";
    const what =
      made > 0
        ? "although the stored shares combine to its signatures"
        : "and no stored shares combine to a signature";
    report(
      { ...atRequest, code: "AUDIT_REQUEST_WITHOUT_RESULT", text: `${subject} ${ended}, ${what}` },
      isFailed ? undefined : lackAt(signing.stored, "THSM_AUDIT"),
    );
  }
  const result = resultOf(signing);
  const isOfLaterScheme = key !== undefined && key.key === undefined;
  if (result !== undefined && !isOfLaterScheme) {
    reportResult(signing, key, verdict, result, blames, report);
  }
  if (verdict === undefined) return;
  if (verdict.unencodable !== undefined && signing.answers.length > 0) {
    const text = `${subject} was answered with shares although its input cannot be signed: ${verdict.unencodable}`;
    report({ ...atRequest, code: "AUDIT_SHARE_AGAINST_POLICY", text });
  }
  for (const hash of verdict.failedAttempts) {
    const together = signing.answers.filter(({ attempt }) => attempt.request === hash);
    // A culprit found in another attempt explains this one too.
    if (together.some(({ party }) => verdict.culprits.includes(party))) continue;
    const nodes = together.map(({ node }) => node).join(", ");
    const text = `${subject} has an attempt whose shares do not combine to a signature: at least one of ${nodes} sent an invalid share`;
    const seq = together.map((one) => one.seq);
    report({ code: "AUDIT_SUSPECT_SHARE", stream: "THSM_SHARE", seq, text });
  }
  if (
    result === undefined &&
    verdict.inconsistent.length > 0 &&
    verdict.failedAttempts.length === 0
  ) {
    const nodes = signing.answers.map(({ node }) => node).join(", ");
    const text = `${subject} has shares from ${nodes}, but no quorum of them combines to a signature of input ${verdict.inconsistent.join(", ")}`;
    report({ ...atRequest, code: "AUDIT_SUSPECT_SHARE", text });
  }
  const roundVerdicts = roundVerdictsOf(signing, key, verdict, cluster);
  const { unless = "" } = (key?.key && limitOfProof(key.key)) ?? {};
  reportShares(signing, verdict, roundVerdicts, unless, report);
  if (result !== undefined) reportFalseBlame(signing, verdict, result, blames, report);
}

function reportResult(
  signing: Signing,
  key: AuditedKey | undefined,
  verdict: SigningAssessment | undefined,
  result: SigningResult,
  blames: Blames,
  report: Reporter,
): void {
  const seq = signing.closing?.seq ?? 0;
  const factsOf = (code: FindingCode, what: string): FindingFacts => ({
    code,
    stream: "THSM_AUDIT",
    seq: [seq],
    text: `the result of request ${result.rid} that client ${result.client} recorded at ${result.time} ${what}`,
  });
  const reportFinding = (code: FindingCode, what: string): void => report(factsOf(code, what));
  if (key === undefined || verdict?.unencodable !== undefined) {
    reportFinding(
      "AUDIT_RESULT_WITHOUT_QUORUM",
      "is invalid: the key does not exist, or the input cannot be signed",
    );
    return;
  }
  const { quorum } = result;
  const { threshold, parties } = key.record.dealing;
  const missing = quorum.filter((party) => signing.answers.every((one) => one.party !== party));
  if (quorum.length !== threshold) {
    reportFinding(
      "AUDIT_RESULT_WITHOUT_QUORUM",
      `names ${quorum.length} parties, but the threshold is ${threshold}`,
    );
  } else if (missing.length > 0) {
    for (const party of missing) {
      const node = parties[party - 1] ?? String(party);
      // Blame the node rather than the client only if the evidence has the node's signed share.
      const isShown = signing.attempts.some(({ hash }) => blames.answered(node, hash));
      const why = isShown ? "; the client has the share, signed by the node" : "";
      const missed = factsOf(
        "AUDIT_RESULT_WITHOUT_QUORUM",
        `names node ${node}, whose shares are not stored${why}`,
      );
      const text = `${missed.text}; either ${node} crashed or lost its connection, and publishes them when it returns, or they were withheld or removed`;
      report(
        // Stored acknowledgements identify the finding by its text without the causes.
        { ...missed, ...(isShown && { node }), text, basis: missed.text },
        // The shares of a later attempt are left out if that request is missing.
        lackAt(signing.stored, "THSM_SHARE", "THSM_REQ"),
      );
    }
  } else if (verdict !== undefined && verdict.otherQuorum.length > 0) {
    reportFinding(
      "AUDIT_RESULT_WITHOUT_QUORUM",
      "names nodes whose stored shares do not combine to its signatures",
    );
  }
  const wrong = verdict?.wrongSignatures ?? [];
  if (wrong.length > 0) {
    reportFinding(
      "AUDIT_RESULT_WRONG_SIGNATURE",
      `has an invalid signature for input ${wrong.join(", ")}`,
    );
  }
}

/** If shares are inconsistent because of conflicting round messages, identifies the sender. */
function roundVerdictsOf(
  { attempts, answers }: Signing,
  key: AuditedKey | undefined,
  { suspects }: SigningAssessment,
  cluster: Cluster,
): readonly RoundVerdict[] | undefined {
  const scheme = key?.key;
  if (suspects.length === 0 || scheme?.wordsOf === undefined) return undefined;
  const nodes = key?.record.dealing.parties ?? [];
  return attempts.flatMap(({ hash }) =>
    judgeRoundMessages(
      cluster,
      scheme,
      nodes,
      answers.filter(({ attempt }) => attempt.request === hash),
    ),
  );
}

function reportShares(
  { request: { rid, client }, answers }: Signing,
  { culprits, suspects, wrongProofs }: SigningAssessment,
  roundVerdicts: readonly RoundVerdict[] | undefined,
  unless: string,
  report: Reporter,
): void {
  const reportFinding = (party: number, code: FindingCode, what: string): void => {
    const answer = answers.find((one) => one.party === party);
    if (answer === undefined) return;
    const { node, seq } = answer;
    const text = `node ${node} answered request ${rid} of client ${client} with ${what}`;
    report({ code, stream: "THSM_SHARE", seq: [seq], node, text });
  };
  const right = answers.filter(
    ({ party }) => !culprits.includes(party) && !suspects.includes(party),
  );
  const nodes = [...new Set(right.map(({ node }) => node))].join(", ");
  for (const party of culprits) {
    reportFinding(
      party,
      "AUDIT_WRONG_SHARE",
      `an invalid share, as the shares of ${nodes} prove${unless}`,
    );
  }
  for (const { node, text, shown, isProven } of roundVerdicts ?? []) {
    const seq = answers.flatMap((one) => (shown.includes(one.hash) ? [one.seq] : []));
    const what = `node ${node} ${text}: request ${rid} of client ${client}`;
    const code = isProven ? "AUDIT_FALSE_WORDS" : "AUDIT_SUSPECT_SHARE";
    report({ code, stream: "THSM_SHARE", seq, node, text: what });
  }
  for (const party of roundVerdicts === undefined ? suspects : []) {
    reportFinding(
      party,
      "AUDIT_SUSPECT_SHARE",
      `a share that is inconsistent with those of ${nodes}; a share proof or more shares are needed to identify the invalid one`,
    );
  }
  for (const party of wrongProofs)
    reportFinding(party, "AUDIT_WRONG_PROOF", "an invalid share proof");
}

/**
 * Reports a result that names a culprit without proof from the shares or from clients' evidence. An answer
 * that cannot be verified is skipped, because it has its own finding.
 */
function reportFalseBlame(
  { request, stored, answers, attempts, closing }: Signing,
  { culprits, suspects, wrongProofs, recombined }: SigningAssessment,
  { culprits: blamed = [], client, rid, time }: SigningResult,
  blames: Blames,
  report: Reporter,
): void {
  if (recombined !== request.inputs.length) return;
  const [seq, wrong] = [closing?.seq ?? 0, [...culprits, ...suspects, ...wrongProofs]];
  for (const node of blamed) {
    const answer = answers.find((one) => one.node === node);
    const isUnjudged = answer === undefined && attempts.some(({ answered }) => answered.has(node));
    if (isUnjudged || wrong.includes(answer?.party ?? 0) || blames.isProven(node, seq)) continue;
    const what =
      answer === undefined
        ? "no recorded evidence proves it"
        : "the node's stored shares are valid";
    report(
      {
        code: "AUDIT_RESULT_FALSE_BLAME",
        stream: "THSM_AUDIT",
        seq: [seq, ...(answer === undefined ? [] : [answer.seq])],
        node,
        text: `client ${client} reported node ${node} as a culprit in request ${rid} at ${time}, but ${what}`,
      },
      answer ? undefined : lackAt(stored, ...rotatedStreams),
    );
  }
}

export function resultOf({ closing }: Signing): SigningResult | undefined {
  return closing?.body.type === "result" ? closing.body : undefined;
}
