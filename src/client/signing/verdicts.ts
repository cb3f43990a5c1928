/**
 * @module Judges the nodes of a signing run by what it cannot prove: refusals, silence, and answers that do not fit. A
 * node's unproven accusation becomes a dispute, which counts equally against both sides.
 */
import { judgeRoundMessages } from "../../keys/evidence/round-messages.js";
import { toleratedCompromises } from "../../keys/group-key.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import { defined } from "../../base/util/lists.js";
import type { Charge } from "../blame/blame-book.js";
import { compareClocks } from "../clocks.js";
import type { Attempt, Attempts } from "./attempts.js";
import type { Answer } from "./collector.js";

/** Records a refusal. The refusing party is a member of each dispute, and can accuse only the other parties of the attempt. */
export function judgeRefusal(attempts: Attempts, attempt: Attempt, refusal: ShareMessage): void {
  const { party, node, code = "ERR_INTERNAL", time } = refusal;
  let reason = refusal.reason || "no reason given";
  if (code === "ERR_EXPIRED") reason += `; ${compareClocks(node, Date.parse(time) - Date.now())}`;
  attempts.refusals.set(party, { code, reason });
  attempts.bus.log.warn(
    { event: "node-refused", node, rid: attempts.rid, code, reason },
    "a node refused a request",
  );
  const missing = attempts.hasRefused(party) ? [] : (refusal.missing ?? []);
  const accused = attempt.fields.parties.filter(
    (other) => other !== party && missing.includes(other),
  );
  // If any quorum can sign, an honest node accuses all others when their round messages are inconsistent.
  if (attempts.work.key.anyQuorum || accused.length === 0)
    addDispute(attempts, attempt, [party, ...accused]);
  else for (const other of accused) addDispute(attempts, attempt, [party, other]);
}

/**
 * Keeps parties whose shares make no signature from being asked together again. If the shares carry their round
 * messages, the receipts identify the misbehaving nodes. With RSA, a further share identifies the invalid one instead.
 */
export function judgeUncombined(attempts: Attempts, attempt: Attempt): void {
  const { key, record } = attempts.work;
  const { parties } = attempt.fields;
  if (key.mixesAttempts || attempt.tracker.suspects.length < parties.length) return;
  const answers = attempts.contributions
    .filter((contribution) => contribution.attempt === attempt)
    .map(({ answer: { hash, body } }) => {
      const { party, shares = [], heard, request } = body;
      return { party, shares, heard, hash, attempt: { request, parties } };
    });
  const misbehaving = judgeRoundMessages(
    attempts.bus.cluster,
    key,
    record.dealing.parties,
    answers,
  );
  if (misbehaving.length === 0) addDispute(attempts, attempt, parties);
  for (const { party } of misbehaving) addDispute(attempts, attempt, [party]);
}

function addDispute(attempts: Attempts, attempt: Attempt, parties: readonly number[]): void {
  const nodes = parties.map(attempts.nodeOf);
  attempts.disputes.set(nodes, attempt);
  // A failed round wastes the work of the whole quorum, so other runs avoid the dispute too. A refusal with RSA wastes none.
  if (!attempts.work.key.mixesAttempts) attempts.bus.health.disputes.add(nodes);
}

/** Reports the nodes that keep failing while others sign. */
export function reportDisputes(attempts: Attempts, quorum: readonly number[]): void {
  const { health } = attempts.bus;
  const { key } = attempts.work;
  const isExplained = (node: string): boolean =>
    health.isOutOfService(node) || attempts.isCulprit(node);
  const disputes = [...attempts.disputes].filter(([nodes]) => !nodes.some(isExplained));
  const reported = health.disputes.settle({
    scheme: key.scheme,
    quorum: quorum.map(attempts.nodeOf),
    disputes: disputes.map(([nodes]) => nodes),
    tolerated: Math.min(key.parties - key.threshold, toleratedCompromises(key)),
  });
  for (const { node, others } of reported) {
    const [, attempt] = disputes.find(([nodes]) => nodes.includes(node)) ?? [];
    if (attempt === undefined) continue;
    if (others.length === 0) {
      const text = `node ${node} has refused or disrupted requests for at least a minute while other nodes signed them`;
      suspect(attempts, attempt, { node, code: "refuses", text });
    } else {
      const text = `node ${node} repeatedly fails to sign together with ${others.join(", ")}; any of them, or the link between them, may be at fault`;
      suspect(attempts, attempt, { node, code: "disputed", text });
    }
  }
}

/** Stops waiting for an answer, and reports a node that stays silent while others answer. */
export function stopWaiting(attempts: Attempts, party: number, attempt: Attempt): void {
  const { work, bus, all, waitingFor } = attempts;
  const now = Date.now();
  const node = attempts.nodeOf(party);
  waitingFor.delete(party);
  const later = all.filter(({ atMs }) => atMs >= attempt.atMs);
  const servedAtMs = Math.min(...later.map((other) => other.servedAtMs));
  const othersMs = servedAtMs === Infinity ? undefined : now - servedAtMs;
  if (!bus.health.stoppedWaiting(node, work.inputs.length, now - attempt.atMs, othersMs)) return;
  // The node is only a suspect, because its answer may have been lost in transit.
  const text = `node ${node} sends heartbeats, but several requests to it in a row timed out`;
  suspect(attempts, attempt, { node, code: "silent", text });
}

/** Reports a signed answer that does not match its request. Third parties cannot verify that, so it is a suspicion. */
export function reportMismatch(
  { bus }: Attempts,
  attempt: Attempt | undefined,
  { body: { node, rid, key }, hash, message }: Answer,
): void {
  bus.log.warn(
    { event: "answer-to-another-question", node, rid },
    "a node's answer does not match the request",
  );
  bus.book.charge({
    node,
    verdict: "suspect",
    code: "wrong-answer",
    text: `node ${node} answered request ${rid} with a message for a different request, key or party`,
    evidence: [hash],
    messages: defined([attempt?.message, message]),
    rid,
    key,
  });
}

/** Charges a node, with the attempt's request as the evidence. */
function suspect(
  { work: { record }, bus }: Attempts,
  { fields, message }: Attempt,
  charge: Pick<Charge, "node" | "code" | "text">,
): void {
  bus.book.charge({
    ...charge,
    verdict: "suspect",
    evidence: [message.whole ?? message.hash],
    messages: [message],
    rid: fields.rid,
    key: record.keyId,
    party: record.dealing.parties.indexOf(charge.node) + 1,
  });
}
