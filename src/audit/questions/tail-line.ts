/** @module A stored message as one line: when, who, which key, what. */
import { oneLine } from "../../base/util/one-line.js";
import type { Admitted } from "../checks/admit.js";
import type { FindingFacts } from "../checks/findings.js";
import { describePurge, describeReceipt } from "../checks/purge-text.js";
import { namedText } from "../../keys/evidence/named.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import { readSender } from "../../streams/wire/cluster-events.js";
import type { AuditEvent } from "../../streams/wire/audit-events.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { describeKeyEvent, isFailedStep } from "./key-event-text.js";

/** One stored message. */
export interface TailLine {
  /** When it was stored, by the server's clock. */
  readonly time: string;
  readonly stream: KeptStream;
  readonly seq: number;
  /** "request", "shares", "refusal", "explanation", an event's type, "unknown", or "junk" for an invalid entry. */
  readonly type: string;
  readonly client?: string;
  readonly application?: string;
  readonly session?: string;
  readonly rid?: string;
  readonly key?: string;
  readonly label?: string;
  /** The node that sent the message, or that it is about. */
  readonly node?: string;
  /** Nodes that were asked, or whose shares were combined. */
  readonly nodes?: readonly string[];
  /** Entries of the stream that could not be read, and have no line. */
  readonly lost?: { readonly first: number; readonly last: number };
  readonly isFailure: boolean;
  /** What happened, for a person. */
  readonly text: string;
}

/** Names that are looked up in other messages. */
export interface TailContext {
  readonly label: string | undefined;
  /** By party, from 1. */
  readonly parties: readonly string[];
  readonly application: string | undefined;
  /** The message belongs to a request for decryptions. A result does not state that itself. */
  readonly isDecryption?: boolean;
}

/** The fields of a message that identify what it is about. */
export type MessageTopic = Pick<TailLine, "client" | "session" | "rid" | "key" | "node">;

/** The line for a verified message. */
export function tailLine(
  stream: KeptStream,
  admitted: Admitted,
  { client, session, rid, key, node }: MessageTopic,
  names: TailContext,
): TailLine {
  const { time, seq } = admitted.message;
  const { text, isFailure = false, parties } = describe(admitted, names);
  const { application, label } = names;
  return omitUndefined({
    time,
    stream,
    seq,
    type: typeOf(admitted),
    client,
    application,
    session,
    rid,
    key,
    label,
    node,
    nodes: parties && namesOf(parties, names),
    isFailure,
    text,
  });
}

/** The line for an invalid entry, with the reason. */
export function junkLine(
  { stream, seq, code, text }: FindingFacts & { readonly stream: KeptStream },
  time: string,
): TailLine {
  const [at = 0] = seq;
  return { time, stream, seq: at, type: "junk", isFailure: true, text: `JUNK (${code}) ${text}` };
}

/** Formats one line for a terminal, even if a sender's text has control characters. */
export function formatTailLine(line: TailLine): string {
  const { time, client, application, key, label, node, text, rid, session } = line;
  const id = key?.slice(0, 8);
  const parts = [
    time.length > 24 ? `${time.slice(0, 23)}Z` : time,
    client,
    application === undefined ? undefined : `(${application})`,
    label === undefined ? id : `${JSON.stringify(label)} ${id}`,
    node === undefined ? undefined : `${node}:`,
    text,
    rid ?? session,
  ];
  return oneLine(parts.filter((part) => part !== undefined).join(" "));
}

function typeOf({ kind, body }: Admitted): string {
  if (kind === "request" || kind === "unknown") return kind;
  return kind === "share" ? body.kind : body.type;
}

interface Description {
  readonly text: string;
  readonly isFailure?: boolean;
  readonly parties?: readonly number[];
}

function describe(admitted: Admitted, names: TailContext): Description {
  if (admitted.kind === "request") {
    const { kind, encoding, hash, inputs, parties, attempt } = admitted.body;
    const what = [kind, encoding, hash].filter(Boolean).join(" ");
    const again = attempt > 1 ? `, attempt ${attempt}` : "";
    const asked = namesOf(parties, names).join(",");
    return { text: `asks ${asked}: ${what} x${inputs.length}${again}`, parties };
  }
  if (admitted.kind === "share") {
    const { kind, code, reason, shares = [] } = admitted.body;
    return kind === "refusal"
      ? { text: `REFUSES, ${code}: ${reason}`, isFailure: true }
      : { text: `answers with ${kind === "explanation" ? "proofs" : kind} x${shares.length}` };
  }
  if (admitted.kind === "cluster") {
    const { role, name } = readSender(admitted.body);
    return admitted.body.type === "archived"
      ? { text: `auditor ${name} has archived ${describeReceipt(admitted.body)}` }
      : { text: `${admitted.body.type.replaceAll("-", " ")} by ${role} ${name}` };
  }
  if (admitted.kind === "unknown")
    return { text: `unknown event type from a newer version on ${admitted.message.subject}` };
  if (admitted.kind === "audit") return describeAuditEvent(admitted.body, names);
  if (admitted.kind === "object") return { text: admitted.body.type.replace("-", " ") };
  return { text: describeKeyEvent(admitted.body), isFailure: isFailedStep(admitted.body) };
}

function describeAuditEvent(body: AuditEvent, names: TailContext): Description {
  switch (body.type) {
    case "session-opened":
      return { text: `opens a session on token ${body.token}` };
    case "session-closed":
      return { text: `closes its session after ${body.requests} requests` };
    case "result": {
      const { quorum: parties, elapsedMs } = body;
      const named = namedText(body);
      const text = `${names.isDecryption === true ? "decrypted" : "signed"} by ${namesOf(parties, names).join(",")} in ${elapsedMs} ms${named}`;
      return { text, isFailure: named !== "", parties };
    }
    case "failure":
      return { text: `FAILED, ${body.code}: ${body.reason}`, isFailure: true };
    case "misbehaviour":
      return {
        text: `MISBEHAVES, ${body.verdict}, ${body.code}: ${body.text}`,
        isFailure: body.verdict !== "withdrawn",
      };
    case "node-cleared":
      return { text: `cleared by operator ${body.operator}: ${body.reason ?? "no reason given"}` };
    case "rotated":
      return { text: `purged by operator ${body.operator}: ${describePurge(body)}` };
    case "node-recovered":
      return { text: `RECOVERED: ${body.reason}`, isFailure: true };
    case "ignored":
      return { text: `IGNORED ${body.counts.join(", ")}`, isFailure: true };
    case "inconsistent":
      return {
        text: `INCONSISTENT THSM_REQ at entry ${body.seq}: ${body.reason}`,
        isFailure: true,
      };
    case "checkpoint":
      return { text: `signs a checkpoint of ${body.size} requests` };
    case "checkpoint-tree":
      return { text: `publishes the tree of its checkpoint of ${body.size} requests` };
    case "node-started":
      return { text: "node started" };
  }
}

function namesOf(parties: readonly number[], names: TailContext): string[] {
  return parties.map((party) => names.parties[party - 1] ?? `party ${party}`);
}
