/** @module Every signing of a history, each as one line. */
import { oneLine } from "../../util/one-line.js";
import type { Cluster } from "../../identity/cluster.js";
import type { SigningResult } from "../../streams/wire/audit-events.js";
import type { Finding } from "../checks/findings.js";
import type { SigningAssessment } from "../../evidence/recombine.js";
import { namedText } from "../../evidence/named.js";
import { isSigningInScope } from "../checks/scope.js";
import type { Signing } from "../checks/signing-record.js";
import type { HistorySource } from "../history/sources.js";
import { replayHistory, type VerifyOptions } from "../checks/verify.js";
import { NameIndex } from "./name-index.js";

/** One signing. */
export interface SigningLine {
  /** When it ended, by the client's clock, or its expiry if it has no closing event. */
  readonly time: string;
  readonly client: string;
  readonly application?: string;
  readonly session: string;
  readonly rid: string;
  /** The entry of its first request in THSM_REQ. */
  readonly seq: number;
  readonly key: string;
  readonly label: string;
  readonly kind: string;
  readonly encoding: string;
  readonly hash?: string;
  readonly inputs: number;
  readonly attempts: number;
  /** The nodes that were asked, in order. */
  readonly asked: readonly string[];
  /** Nodes whose shares were combined. */
  readonly quorum: readonly string[];
  readonly outcome: "signed" | "failed" | "open" | "wrong";
  readonly code?: string;
  readonly elapsedMs?: number;
  /** The nodes that the client blames in its result. */
  readonly culprits?: readonly string[];
  readonly suspects?: readonly string[];
}

export interface ListFilter {
  readonly client?: string;
  /** A node that was asked. */
  readonly node?: string;
  /** Only signings that did not end with valid signatures. */
  readonly failures?: boolean;
}

export type ListItem =
  | { readonly type: "signing"; readonly line: SigningLine }
  | { readonly type: "finding"; readonly finding: Finding };

/** Yields signings roughly in order of completion, and the findings of `verifyHistory`. */
export async function* listSignings(
  source: HistorySource,
  cluster: Cluster,
  { client, node, failures, ...options }: VerifyOptions & ListFilter = {},
): AsyncGenerator<ListItem> {
  const names = new NameIndex();
  const replayed = replayHistory(source, cluster, { ...options, events: true, signings: true });
  for await (const item of replayed) {
    if (item.type === "event") names.see(item.event);
    else if (item.type === "finding") yield item;
    // Key tests are verified even when out of scope, so filter them here.
    else if (isSigningInScope(options.scope, item.signing)) {
      const line = lineOf(item.signing, item.verdict, names);
      if (line === undefined || line.client !== (client ?? line.client)) continue;
      if (node !== undefined && !line.asked.includes(node)) continue;
      if (failures !== true || line.outcome !== "signed") yield { type: "signing", line };
    }
  }
}

/** Formats a signing as one line, even if a sender's text has control characters. */
export function formatSigningLine(line: SigningLine): string {
  const { time, client, label, key, kind, encoding, hash, inputs, asked, quorum, attempts } = line;
  const ended = {
    signed: `signed by ${quorum.join(",")}${line.elapsedMs === undefined ? "" : ` in ${line.elapsedMs} ms`}`,
    failed: `FAILED ${line.code}`,
    open: `no result recorded, asked ${asked.join(",")}`,
    wrong: `INVALID SIGNATURE by ${quorum.join(",")}`,
  }[line.outcome];
  const what = [kind === "sign" ? undefined : kind, encoding, hash].filter(Boolean).join(" ");
  const more = attempts > 1 ? `, ${attempts} attempts` : "";
  const program = line.application === undefined ? "" : ` (${line.application})`;
  const text = `${time} ${client}${program} ${JSON.stringify(label)} ${key.slice(0, 8)} ${what} x${inputs}: ${ended}${more}${namedText(line)} ${line.rid}`;
  return oneLine(text);
}

function lineOf(
  { attempts, closing }: Signing,
  verdict: SigningAssessment | undefined,
  names: NameIndex,
): SigningLine | undefined {
  const [first] = attempts;
  if (first === undefined) return undefined;
  const { client, session, rid, key, kind, encoding, hash, inputs, expires } = first.body;
  const body = closing?.body;
  const result = body?.type === "result" ? body : undefined;
  const application = names.session(first.body)?.application;
  const asked = attempts.flatMap((attempt) => names.parties(first.body, attempt.body.parties));
  // A key test has no closing event, so its shares decide the outcome.
  const isTested = kind !== "sign" && verdict?.valid === inputs.length;
  const isRight = verdict !== undefined && verdict.wrongSignatures.length === 0;
  const closed = result === undefined ? "failed" : isRight ? "signed" : "wrong";
  return {
    time: body?.time ?? expires,
    client,
    ...(application === undefined ? {} : { application }),
    session,
    rid,
    seq: first.seq,
    key,
    label: names.key(key)?.label ?? "",
    kind,
    encoding,
    ...(hash === undefined ? {} : { hash }),
    inputs: inputs.length,
    attempts: attempts.length,
    asked: [...new Set(asked)],
    quorum: result === undefined ? [] : names.parties(first.body, result.quorum),
    outcome: body === undefined ? (isTested ? "signed" : "open") : closed,
    ...(body?.type === "failure" ? { code: body.code } : {}),
    ...(result === undefined ? {} : reportedFields(result)),
  };
}

function reportedFields({
  elapsedMs,
  culprits,
  suspects,
}: SigningResult): Pick<SigningLine, "elapsedMs" | "culprits" | "suspects"> {
  return {
    elapsedMs,
    ...(culprits === undefined ? {} : { culprits }),
    ...(suspects === undefined ? {} : { suspects }),
  };
}
