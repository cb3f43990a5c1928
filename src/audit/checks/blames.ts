/** @module Checks clients' misbehaviour reports against their evidence, and tracks operators' clearances. */
import { unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { Misbehaviour, NodeCleared } from "../../streams/wire/audit-events.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import { readShares, verifySender } from "../../streams/wire/open.js";
import { streamNames } from "../../streams/wire/subjects.js";
import type { Read } from "./admit.js";
import { weigh } from "../../keys/evidence/evidence.js";
import { messagesOf } from "../../keys/evidence/ledger.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import type { FindingCode, Reporter } from "./findings.js";

export class Blames {
  readonly #cluster: Cluster;
  readonly #report: Reporter;
  /** `node request-hash` for each signed answer in the evidence, whether or not a stream has it. */
  readonly #answers = new Set<string>();
  /** Node → the newest entry that proves its misbehaviour. */
  readonly #proven = new Map<string, number>();
  readonly #cleared = new Map<string, number[]>();
  readonly #seen = new Set<string>();

  constructor(cluster: Cluster, report: Reporter) {
    this.#cluster = cluster;
    this.#report = report;
  }

  /** Returns "repeat" for a message that was stored before. A copy clears and proves nothing new. */
  add(event: Read<Misbehaviour | NodeCleared>): "new" | "repeat" {
    const { hash } = event.message;
    if (this.#seen.has(hash)) return "repeat";
    this.#seen.add(hash);
    this.#take(event);
    return "new";
  }

  #take({ message, body }: Read<Misbehaviour | NodeCleared>): void {
    const reportFinding = (code: FindingCode, text: string, client?: string): void =>
      this.#report({
        code,
        stream: streamNames.audit,
        seq: [message.seq],
        node: body.node,
        ...omitUndefined({ client }),
        text,
      });
    if (body.type === "node-cleared") {
      this.#cleared.getOrInsert(body.node, []).push(message.seq);
      const why = body.reason === undefined ? "" : `: ${body.reason}`;
      reportFinding(
        "AUDIT_NODE_CLEARED",
        `operator ${body.operator} cleared node ${body.node} at ${body.time}${why}`,
      );
      return;
    }
    const { client, node, verdict, code, text, time } = body;
    const messages = messagesOf(body);
    this.#remember(node, messages);
    const origin = `client ${client} at ${time} (${code}: ${text})`;
    // The withdrawn report has already been listed as a suspicion.
    if (verdict === "withdrawn") return;
    if (verdict === "suspect") {
      reportFinding("AUDIT_NODE_SUSPECT", `node ${node} is suspected by ${origin}`, client);
      return;
    }
    const { guilt, text: proven, maxHostile } = weigh(this.#cluster, node, messages);
    if (guilt !== undefined) {
      this.#proven.set(node, message.seq);
      const kind = maxHostile === undefined ? "AUDIT_NODE_CULPRIT" : "AUDIT_NODE_SUSPECT";
      reportFinding(kind, `${proven}; the evidence was recorded by ${origin}`, client);
    }
    // Evidence that is too large to attach stays in the streams, where the audit checks it anyway.
    else if (body.messages === undefined) {
      reportFinding(
        "AUDIT_NODE_SUSPECT",
        `node ${node} was reported as a culprit, without evidence, by ${origin}`,
        client,
      );
    } else
      reportFinding(
        "AUDIT_FALSE_BLAME",
        `node ${node} was reported as a culprit by ${origin}, but ${proven}`,
        client,
      );
  }

  /** Whether a client's evidence proves misbehaviour by the node that no operator cleared before entry `seq`. */
  isProven(node: string, seq: number): boolean {
    const settled = (this.#cleared.get(node) ?? []).filter((one) => one < seq);
    return (this.#proven.get(node) ?? 0) > Math.max(0, ...settled);
  }

  /** Whether the node is shown to have signed shares for the request with this message hash. */
  answered(node: string, request: string): boolean {
    return this.#answers.has(`${node} ${request}`);
  }

  #remember(node: string, messages: readonly SignedMessage[]): void {
    for (const message of messages) {
      if (message.stream !== streamNames.shares) continue;
      unlessRefused(() => {
        const parts = readShares(message);
        verifySender(this.#cluster, message, parts[0], "node");
        for (const body of parts) {
          if (body.node === node && body.shares !== undefined)
            this.#answers.add(`${node} ${body.request}`);
        }
      });
    }
  }
}
