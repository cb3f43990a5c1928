/**
 * @module Reconstructs a signing from verified messages: who requested it, what each node did, and any
 * findings.
 */
import type { Cluster } from "../../identity/cluster.js";
import type { AuditedEvent, Reliance } from "../checks/audit-items.js";
import type { Finding } from "../checks/findings.js";
import { findTargets, type Target, type Unrecorded } from "./find.js";
import { namedText } from "../../keys/evidence/named.js";
import { isForeign, type Question } from "./question.js";
import { relianceOf } from "../checks/earlier.js";
import type { HistorySource } from "../history/sources.js";
import { replayHistory, type VerifyOptions } from "../checks/verify.js";
import { NameIndex } from "./name-index.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import {
  viewSigning,
  type JudgedSigning,
  type SigningSummary,
  type SigningView,
} from "./signing-view.js";
import { counted } from "../../base/util/format.js";

/** One message of a signing. */
export interface Step {
  readonly stream: KeptStream;
  readonly seq: number;
  readonly hash: string;
  /** The storage time, by the server's clock. */
  readonly stored: string;
  /** The signer. */
  readonly by: string;
  readonly text: string;
}

/** What one node did in one signing. */
export interface NodePart {
  readonly node: string;
  /** For each attempt: its number, and the delay until this node answered, by the server's clock. */
  readonly asked: readonly { readonly attempt: number; readonly answeredAfterMs?: number }[];
  readonly did: "shares" | "refusal" | "silence";
  /** Set for a refusal. */
  readonly code?: string;
  readonly reason?: string;
  /** Whether its shares are in the signatures. */
  readonly isInQuorum: boolean;
}

export interface SigningStory extends SigningSummary {
  readonly token?: string;
  readonly threshold?: number;
  /** Hex. */
  readonly inputs: readonly string[];
  readonly outcome: "signed" | "failed" | "open";
  readonly reason?: string;
  readonly nodes: readonly NodePart[];
  /** The result's signatures, or else those recombined from the stored shares, in base64. */
  readonly signatures: readonly { readonly signature: string; readonly isValid: boolean }[];
  /** How many signatures were recombined from the stored shares. */
  readonly recombined: number;
  /** Nodes whose shares are proven wrong. */
  readonly culprits: readonly string[];
  readonly steps: readonly Step[];
  /** About this signing. */
  readonly findings: readonly Finding[];
}

export interface Explanation {
  readonly stories: readonly SigningStory[];
  /** Findings that name no request, such as gaps and forged messages. If there are no stories, all findings. */
  readonly otherFindings: readonly Finding[];
  /** The questions that match no signing. */
  readonly unknown: readonly Question[];
  /** Set if the other archived entries were not read. */
  readonly earlier?: Reliance;
}

type ExplainOptions = Pick<VerifyOptions, "threads" | "onProgress" | "signal">;

/**
 * Explains every signing that matches a question.
 * @throws HsmError if the audit log cannot be read
 */
export async function explainSignings(
  source: HistorySource,
  cluster: Cluster,
  questions: readonly Question[],
  options: ExplainOptions = {},
): Promise<Explanation> {
  const requests = new Set(questions.flatMap((one) => ("rid" in one ? [one.rid] : [])));
  const signatures = questions.flatMap((one) => ("signature" in one ? [one.signature] : []));
  const part = await source.narrow?.({ requests, signatures });
  const answer = part && (await explainFrom(part, cluster, questions, options));
  // Only the whole log shows that a signature is not in it.
  if (part && answer?.stories.length && answer.unknown.every(isForeign))
    return { ...answer, ...relianceOf(part) };
  return await explainFrom(source, cluster, questions, options);
}

async function explainFrom(
  source: HistorySource,
  cluster: Cluster,
  questions: readonly Question[],
  options: ExplainOptions,
): Promise<Explanation> {
  const history: Finding[] = [];
  const names = new NameIndex();
  const unrecorded = async function* (signatures: readonly string[]): AsyncGenerator<Unrecorded> {
    const wanted = { ...options, recombine: false, signings: true } as const;
    for await (const item of replayHistory(source, cluster, wanted)) {
      if (item.type === "finding" && item.finding.severity === "finding") {
        history.push(item.finding);
      } else if (item.type === "signing") {
        const made = viewSigning(item, names).unrecorded.filter((one) => signatures.includes(one));
        if (made.length > 0) yield { request: item.signing.request, made };
      }
    }
  };
  const { targets, unknown } = await findTargets(source, questions, unrecorded);
  // "No such signing" is only meaningful together with the findings on the log's integrity.
  if (targets.length === 0) {
    if (questions.every((one) => "rid" in one)) await Array.fromAsync(unrecorded([]));
    return { stories: [], otherFindings: history, unknown };
  }
  const builders = targets.map((target) => new StoryBuilder(target));
  const otherFindings: Finding[] = [];
  const requests = new Set(targets.flatMap((target) => [...target.requests]));
  const scope = { requests };
  const wanted = { ...options, scope, events: true, signings: true } as const;
  for await (const item of replayHistory(source, cluster, wanted)) {
    if (item.type === "event") {
      names.see(item.event);
      for (const builder of builders) builder.event(item.event, names);
    } else if (item.type === "signing") {
      for (const builder of builders) builder.signing(item);
    } else {
      const { finding } = item;
      const isTaken = builders.filter((builder) => builder.finding(finding)).length > 0;
      if (!isTaken && finding.severity === "finding") otherFindings.push(finding);
    }
  }
  const stories = builders.flatMap((builder) => builder.story(names) ?? []);
  return { stories, otherFindings, unknown };
}

/** Collects what belongs to one signing. */
class StoryBuilder {
  readonly #target: Target;
  readonly #steps: Step[] = [];
  readonly #findings: Finding[] = [];
  /** Node → its answers, oldest first. */
  readonly #answers = new Map<
    string,
    { rid: string; storedMs: number; code: string | undefined; reason: string | undefined }[]
  >();
  #isDecryption = false;
  #judged: JudgedSigning | undefined;

  constructor(target: Target) {
    this.#target = target;
  }

  event({ stream, message, body }: AuditedEvent, names: NameIndex): void {
    const { client, requests } = this.#target;
    if (body === undefined || !("rid" in body) || body.rid === undefined) return;
    if (body.client !== client || !requests.has(body.rid)) return;
    const step = (by: string, text: string): void => {
      const { seq, hash, time: stored } = message;
      this.#steps.push({ stream, seq, hash, stored, by, text });
    };
    if ("inputs" in body) {
      const nodes = names.parties(body, body.parties).join(", ");
      if (body.encoding === "decrypt") this.#isDecryption = true;
      const sign = this.#isDecryption ? "decryption" : "signature";
      const what = { sign, test: "test signature", explain: "share proof" }[body.kind];
      const text =
        body.attempt > 1
          ? `also asked ${nodes} (attempt ${body.attempt})`
          : `asked ${nodes} for ${counted(body.inputs.length, what)}`;
      step(`client ${client}`, `${text}, valid until ${body.expires}`);
    } else if ("kind" in body) {
      const { node, rid, kind, code, reason } = body;
      const storedMs = Date.parse(message.time);
      this.#answers.getOrInsert(node, []).push({ rid, storedMs, code, reason });
      const sent = kind === "explanation" ? "share proofs" : kind;
      const what = kind === "refusal" ? `refused: ${reason} (${code})` : `answered with ${sent}`;
      step(`node ${node}`, what);
    } else if (body.type === "result") {
      const quorum = names.parties(body, body.quorum).join(", ");
      const signed = `${this.#isDecryption ? "decrypted" : "signed"} with the shares of ${quorum} in ${body.elapsedMs} ms`;
      step(`client ${client}`, `${signed}${namedText(body)}`);
    } else if (body.type === "failure") {
      step(`client ${client}`, `gave up: ${body.reason} (${body.code})`);
    } else if (body.type === "misbehaviour") {
      step(`client ${client}`, `reported on node ${body.node} (${body.verdict}): ${body.text}`);
    }
  }

  signing(judged: JudgedSigning): void {
    const { client, rid } = judged.signing.request;
    if (client === this.#target.client && rid === this.#target.rid) this.#judged = judged;
  }

  /** Whether the finding is about this signing. */
  finding(finding: Finding): boolean {
    const { rid, client } = finding;
    const isOwn = rid !== undefined && this.#target.requests.has(rid);
    if (!isOwn || (client !== undefined && client !== this.#target.client)) return false;
    this.#findings.push(finding);
    return true;
  }

  /** Undefined if none of its requests has a valid client signature. */
  story(names: NameIndex): SigningStory | undefined {
    if (this.#judged === undefined) return undefined;
    const view = viewSigning(this.#judged, names);
    const { signing, verdict, summary, outcome, result, failure, asked, recorded } = view;
    const { request } = signing;
    const recombined = (verdict?.unrecorded ?? []).map((signature) => ({
      signature,
      isValid: true,
    }));
    return {
      ...summary,
      ...omitUndefined({
        token: names.session(request)?.token,
        threshold: names.dealing(request)?.threshold,
        reason: failure?.reason,
      }),
      inputs: request.inputs,
      outcome,
      nodes: asked.map((node) => this.#describeNode(node, view, names)),
      signatures: (result === undefined ? recombined : recorded).map(({ signature, isValid }) => ({
        signature: Buffer.from(signature, "base64url").toString("base64"),
        isValid,
      })),
      recombined: verdict?.recombined ?? 0,
      culprits: names.parties(request, verdict?.culprits ?? []),
      steps: this.#steps.toSorted((one, other) => (one.stored < other.stored ? -1 : 1)),
      findings: this.#findings,
    };
  }

  #describeNode(node: string, { signing, summary }: SigningView, names: NameIndex): NodePart {
    const answers = this.#answers.get(node) ?? [];
    const asked = signing.attempts
      .filter(({ body }) => names.parties(signing.request, body.parties).includes(node))
      .map(({ body: { attempt, rid }, stored }) => {
        const answer = answers.find((one) => one.rid === rid);
        if (answer === undefined) return { attempt };
        return { attempt, answeredAfterMs: answer.storedMs - Date.parse(stored) };
      });
    const [answer] = answers;
    const { code, reason } = answer ?? {};
    const did = answer === undefined ? "silence" : code === undefined ? "shares" : "refusal";
    return omitUndefined({
      node,
      asked,
      did,
      code,
      reason,
      isInQuorum: summary.quorum.includes(node),
    });
  }
}
