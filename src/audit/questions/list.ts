/** @module Every signing of a history, each as one line. */
import { oneLine } from "../../base/util/one-line.js";
import type { Cluster } from "../../identity/cluster.js";
import type { Finding } from "../checks/findings.js";
import { namedText } from "../../keys/evidence/named.js";
import { isSigningInScope } from "../checks/scope.js";
import type { HistorySource } from "../history/sources.js";
import { replayHistory, type VerifyOptions } from "../checks/verify.js";
import { titleOf, type NamedKey } from "../../base/util/key-groups.js";
import { readLabels } from "./key-records.js";
import { NameIndex } from "./name-index.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { viewSigning, type SigningSummary, type SigningView } from "./signing-view.js";

/** One signing. */
export interface SigningLine extends SigningSummary {
  /** When it ended, by the client's clock, or its expiry if it has no closing event. */
  readonly time: string;
  /** The entry of its first request in THSM_REQ. */
  readonly seq: number;
  /** The key's label at the end of the log. */
  readonly label: string;
  /** The key's zone, role and tag, if the caller has supplied them. */
  readonly name?: string;
  readonly inputs: number;
  readonly attempts: number;
  /** The nodes that were asked, in order. */
  readonly asked: readonly string[];
  readonly outcome: "signed" | "failed" | "open" | "wrong";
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

interface ListOptions extends VerifyOptions, ListFilter {
  /** What to call the keys, by their ids. Default: their labels at the end of the log. */
  readonly titles?: ReadonlyMap<string, Omit<NamedKey, "keyId">>;
}

export type ListItem =
  | { readonly type: "signing"; readonly line: SigningLine }
  | { readonly type: "finding"; readonly finding: Finding };

/** Yields signings roughly in order of completion, and the findings of `verifyHistory`. */
export async function* listSignings(
  source: HistorySource,
  cluster: Cluster,
  { client, node, failures, titles, ...options }: ListOptions = {},
): AsyncGenerator<ListItem> {
  // A key can get another label after its lines have been yielded.
  const keys = titles ?? (await readLabels(source, cluster));
  const names = new NameIndex();
  const replayed = replayHistory(source, cluster, { ...options, events: true, signings: true });
  for await (const item of replayed) {
    if (item.type === "event") names.see(item.event);
    else if (item.type === "finding") yield item;
    // Key tests are verified even when out of scope, so filter them here.
    else if (isSigningInScope(options.scope, item.signing)) {
      const line = buildLine(viewSigning(item, names), keys.get(item.signing.request.key));
      if (line.client !== (client ?? line.client)) continue;
      if (node !== undefined && !line.asked.includes(node)) continue;
      if (failures !== true || line.outcome !== "signed") yield { type: "signing", line };
    }
  }
}

/** Formats a signing as one line, even if a sender's text has control characters. */
export function formatSigningLine(line: SigningLine): string {
  const { time, client, key, kind, encoding, hash, inputs, asked, quorum, attempts } = line;
  const ended = {
    signed: `${encoding === "decrypt" ? "decrypted" : "signed"} by ${quorum.join(",")}${line.elapsedMs === undefined ? "" : ` in ${line.elapsedMs} ms`}`,
    failed: `FAILED ${line.code}`,
    open: `no result recorded, asked ${asked.join(",")}`,
    wrong: `INVALID ${encoding === "decrypt" ? "RESULT" : "SIGNATURE"} by ${quorum.join(",")}`,
  }[line.outcome];
  const what = [kind === "sign" ? undefined : kind, encoding, hash].filter(Boolean).join(" ");
  const more = attempts > 1 ? `, ${attempts} attempts` : "";
  const program = line.application === undefined ? "" : ` (${line.application})`;
  const text = `${time} ${client}${program} ${JSON.stringify(titleOf(line))} ${key.slice(0, 8)} ${what} x${inputs}: ${ended}${more}${namedText(line)} ${line.rid}`;
  return oneLine(text);
}

function buildLine(view: SigningView, { label, name }: Omit<NamedKey, "keyId"> = {}): SigningLine {
  const { signing, summary, asked, result } = view;
  const { request, seq, attempts, closing } = signing;
  return {
    time: closing?.body.time ?? request.expires,
    ...summary,
    label: label ?? summary.label ?? "",
    seq,
    inputs: request.inputs.length,
    attempts: attempts.length,
    asked,
    outcome: judgeOutcome(view),
    ...omitUndefined({ name, culprits: result?.culprits, suspects: result?.suspects }),
  };
}

function judgeOutcome({
  signing,
  verdict,
  outcome,
  recorded,
}: SigningView): SigningLine["outcome"] {
  if (recorded.some(({ isValid }) => !isValid)) return "wrong";
  // A key test has no closing event, so its shares decide the outcome.
  const { kind, inputs } = signing.request;
  const isTested = outcome === "open" && kind !== "sign" && verdict?.valid === inputs.length;
  return isTested ? "signed" : outcome;
}
