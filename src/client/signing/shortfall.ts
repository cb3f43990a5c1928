/** @module Builds the error for a run without a quorum, which names the nodes that are the cause. */
import { codeOf, HsmError, QuorumError } from "../../base/errors.js";

/** A request that is sent less than this before the deadline may stay unacknowledged although NATS works. */
export const acknowledgementMs = 1000;

/** A node's signed refusal. */
export interface Refusal {
  readonly code: string;
  readonly reason: string;
}

export interface Shortfall {
  readonly threshold: number;
  /** How many parties hold a share, and (`parties`) how many the key was dealt to. */
  readonly holders: number;
  readonly parties: number;
  readonly refusals: ReadonlyMap<string, Refusal>;
  /** The nodes that sent an invalid share, did not answer, or were not asked. */
  readonly wrong: readonly string[];
  readonly silent: readonly string[];
  readonly notAsked: readonly string[];
  /** The holders whose heartbeats have stopped. */
  readonly down: readonly string[];
  readonly waitedMs: number;
}

/** Uses the nodes' own error if the refusals alone rule out a quorum, and a `QuorumError` otherwise. */
export function shortfallError(shortfall: Shortfall): HsmError {
  const { threshold, holders, refusals } = shortfall;
  const given = [...refusals.values()];
  const code = mostFrequent(given.map((one) => one.code));
  const known = refusalCodes.find((one) => one === code);
  if (known === undefined || holders - refusals.size >= threshold) return quorumError(shortfall);
  const { reason } = given.find((one) => one.code === code) ?? {};
  return new HsmError(known, `the nodes refused: ${reason}`);
}

export function quorumError(shortfall: Shortfall): QuorumError {
  const { threshold, holders, parties, refusals, waitedMs } = shortfall;
  const answers: Record<string, string> = {};
  // A node that could be asked again may already have been asked, so its answer replaces this.
  for (const node of shortfall.notAsked) answers[node] = "not asked";
  for (const [node, { code }] of refusals) answers[node] = code;
  for (const node of shortfall.wrong) answers[node] = "wrong share";
  for (const node of shortfall.silent) answers[node] = "silent";

  const down = shortfall.down.filter((node) => node in answers && !refusals.has(node));
  // If too few nodes run, their silence and their failed rounds are only a consequence.
  const consequences = holders - down.length < threshold ? ["silent", "ERR_ROUND_FAILED"] : [];
  const isCause = (answer: string): boolean => ![...consequences, "not asked"].includes(answer);
  const others = Object.entries(answers).filter(([node]) => !down.includes(node));
  const causes = [...new Set(others.map(([, answer]) => answer))].filter(isCause).map((answer) => {
    const nodes = others.flatMap(([node, own]) => (own === answer ? node : []));
    return `${nodesText(nodes)} ${answerTexts.get(answer) ?? `refused with ${answer}`}`;
  });
  if (down.length > 0)
    causes.unshift(`${nodesText(down)} ${down.length === 1 ? "is" : "are"} down or unreachable`);
  if (holders < parties) causes.push(`only ${holders} nodes have a share`);
  const quoted = [...refusals].find(([, { code }]) => quotedCodes.has(code) && isCause(code));
  const clauses = [
    ...causes,
    `signing needs ${threshold} of ${parties} nodes, and failed after ${Math.round(waitedMs / 100) / 10} s`,
    quoted === undefined ? "run thsm status" : `${quoted[0]} reports: ${quoted[1].reason}`,
  ];
  return new QuorumError(answers, clauses.join("; "));
}

const answerTexts: ReadonlyMap<string, string> = new Map([
  ["silent", "did not answer"],
  ["wrong share", "sent an invalid share"],
]);

function nodesText(nodes: readonly string[]): string {
  return `${nodes.length === 1 ? "node" : "nodes"} ${nodes.toSorted().join(", ")}`;
}

/** A call that has waited behind a run without a quorum has almost no time left. Its own error would blame NATS or a clock. */
export class LastShortfall {
  #error: QuorumError | undefined;
  #atMs = 0;

  /** Takes the error of each run that fails, and returns the one for its callers. */
  causeOf(error: unknown, deadlineMs: number): unknown {
    if (error instanceof QuorumError) [this.#error, this.#atMs] = [error, Date.now()];
    const code = codeOf(error);
    const isTimeout = code === "ERR_BROKER_UNREACHABLE" || code === "ERR_EXPIRED";
    const hadNoTime = Math.abs(deadlineMs - this.#atMs) < acknowledgementMs;
    return isTimeout && hadNoTime ? (this.#error ?? error) : error;
  }
}

/** Refusals whose reason helps with diagnosis, and is therefore quoted. */
const quotedCodes: ReadonlySet<string> = new Set(["ERR_EXPIRED", "ERR_ROUND_FAILED"]);

/** Refusal codes that are passed on to the application. */
const refusalCodes = [
  "ERR_REFUSED_BY_POLICY",
  "ERR_RATE_LIMITED",
  "ERR_UNSUPPORTED_MECHANISM",
  "ERR_UNKNOWN_KEY",
  "ERR_KEY_NOT_ACTIVE",
  "ERR_EXPIRED",
  "ERR_INVALID_ARGUMENT",
  "ERR_AUDIT_MISMATCH",
] as const;

function mostFrequent(codes: readonly string[]): string | undefined {
  const count = (code: string): number => codes.filter((one) => one === code).length;
  return codes.toSorted((a, b) => count(b) - count(a))[0];
}
