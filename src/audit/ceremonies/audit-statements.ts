/** @module Audits one key, and returns the transcripts of its statements. */
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { isReported, type Finding } from "../checks/findings.js";
import { consumeAudit, replayHistory, type VerifyOptions } from "../checks/verify.js";
import type { Reliance } from "../checks/audit-items.js";
import { hidesGaps, relianceOf } from "../checks/earlier.js";
import { narrowed, withKeyEvents, type HistorySource } from "../history/sources.js";
import type { KeyOperation } from "../questions/key-operations.js";
import type { Transcript } from "./transcript.js";
import { Transcripts } from "./transcripts.js";

export interface AuditedStatements {
  readonly transcripts: readonly Transcript[];
  readonly operations: readonly KeyOperation[];
  /** About this key, or about the audit log as a whole. The only notes are acknowledged findings. */
  readonly findings: readonly Finding[];
  /** How many of them are not acknowledged. */
  readonly open: number;
  /** The oldest requests were trimmed or purged, so RRSIGs may be missing. */
  readonly isPartial: boolean;
  /** Set if the archived entries of other keys were not read. */
  readonly earlier?: Reliance;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` if the audit log has no such key */
export async function auditStatements(
  source: HistorySource,
  cluster: Cluster,
  key: string,
  options: Pick<VerifyOptions, "threads" | "onProgress"> = {},
): Promise<AuditedStatements> {
  const transcripts = new Transcripts(cluster);
  const findings: Finding[] = [];
  const part = await narrowed(source, { key }, true);
  const run = replayHistory(part, cluster, {
    ...options,
    scope: { key },
    events: true,
    signings: true,
  });
  const summary = await consumeAudit(run, (item) => {
    if (item.type === "finding" && isReported(item.finding)) findings.push(item.finding);
    transcripts.add(item);
  });
  const requests = summary.streams.THSM_REQ;
  return {
    transcripts: transcripts.list().filter(({ statement }) => statement.keyId === key),
    operations: transcripts.operations.list().filter((one) => one.key === key),
    findings,
    open: summary.findings,
    isPartial: part.earlier
      ? hidesGaps(part, requests, "THSM_REQ")
      : requests.messages < requests.last,
    ...relianceOf(part),
  };
}

/**
 * Reads only THSM_KEY, so that the audit itself can skip the signatures of all other keys.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export async function keyOfStatement(
  source: HistorySource,
  cluster: Cluster,
  prefix: string,
): Promise<string> {
  const transcripts = new Transcripts(cluster);
  for await (const item of replayHistory(await withKeyEvents(source), cluster, { events: true })) {
    if (item.type !== "event") continue;
    if (item.event.stream !== "THSM_KEY") break;
    transcripts.add(item);
  }
  return transcriptWith(transcripts.list(), prefix).statement.keyId;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` unless exactly one id starts with the prefix */
export function transcriptWith(transcripts: readonly Transcript[], prefix: string): Transcript {
  const [found, other] = transcripts.filter(({ id }) => id.startsWith(prefix));
  if (found !== undefined && other === undefined) return found;
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    found === undefined
      ? `the audit log has no statement ${prefix}: thsm audit key KEYID --guards lists a key's statements`
      : `several statements start with ${prefix}: specify more digits`,
  );
}
