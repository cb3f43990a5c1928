/** @module A stored message as one line: when, who, which key, what. */
import { oneLine } from "../../util/one-line.js";
import type { Admitted } from "../checks/admit.js";
import type { FindingFacts } from "../checks/findings.js";
import { describePurge, describeReceipt } from "../checks/purge-text.js";
import { custodianSetText } from "../../identity/custodian.js";
import { namedCustodianSet } from "../../keys/backups.js";
import { namedText } from "../../evidence/named.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import { optionsOf } from "../../keys/redeal.js";
import { senderOf } from "../../streams/wire/cluster-events.js";
import { statementId } from "../../ceremony/statement-text.js";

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
}

/** The fields of a message that identify what it is about. */
export interface MessageTopic {
  readonly client?: string;
  readonly session?: string;
  readonly rid?: string;
  readonly key?: string;
  readonly node?: string;
}

/** The line for a verified message. */
export function tailLine(
  stream: KeptStream,
  admitted: Admitted,
  { client, session, rid, key, node }: MessageTopic,
  names: TailContext,
): TailLine {
  const { time, seq } = admitted.message;
  const { type, text, isFailure = false, parties } = describe(admitted, names);
  return {
    time,
    stream,
    seq,
    type,
    ...(client === undefined ? {} : { client }),
    ...(names.application === undefined ? {} : { application: names.application }),
    ...(session === undefined ? {} : { session }),
    ...(rid === undefined ? {} : { rid }),
    ...(key === undefined ? {} : { key }),
    ...(names.label === undefined ? {} : { label: names.label }),
    ...(node === undefined ? {} : { node }),
    ...(parties === undefined ? {} : { nodes: namesOf(parties, names) }),
    isFailure,
    text,
  };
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

interface Description {
  readonly type: string;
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
    return { type: "request", text: `asks ${asked}: ${what} x${inputs.length}${again}`, parties };
  }
  if (admitted.kind === "share") {
    const { kind, code, reason, shares = [] } = admitted.body;
    return kind === "refusal"
      ? { type: kind, text: `REFUSES, ${code}: ${reason}`, isFailure: true }
      : {
          type: kind,
          text: `answers with ${kind === "explanation" ? "proofs" : kind} x${shares.length}`,
        };
  }
  if (admitted.kind === "cluster") {
    const { role, name } = senderOf(admitted.body);
    if (admitted.body.type === "archived") {
      return {
        type: "archived",
        text: `auditor ${name} has archived ${describeReceipt(admitted.body)}`,
      };
    }
    return {
      type: admitted.body.type,
      text: `${admitted.body.type.replaceAll("-", " ")} by ${role} ${name}`,
    };
  }
  if (admitted.kind === "unknown") {
    return {
      type: "unknown",
      text: `unknown event type from a newer version on ${admitted.message.subject}`,
    };
  }
  const { body } = admitted;
  const { type } = body;
  switch (type) {
    case "session-opened":
      return { type, text: `opens a session on token ${body.token}` };
    case "session-closed":
      return { type, text: `closes its session after ${body.requests} requests` };
    case "result": {
      const { quorum: parties, elapsedMs } = body;
      const named = namedText(body);
      const text = `signed by ${namesOf(parties, names).join(",")} in ${elapsedMs} ms${named}`;
      return { type, text, isFailure: named !== "", parties };
    }
    case "failure":
      return { type, text: `FAILED, ${body.code}: ${body.reason}`, isFailure: true };
    case "misbehaviour":
      return {
        type,
        text: `MISBEHAVES, ${body.verdict}, ${body.code}: ${body.text}`,
        isFailure: body.verdict !== "withdrawn",
      };
    case "node-cleared":
      return {
        type,
        text: `cleared by operator ${body.operator}: ${body.reason ?? "no reason given"}`,
      };
    case "rotated":
      return { type, text: `purged by operator ${body.operator}: ${describePurge(body)}` };
    case "node-recovered":
      return { type, text: `RECOVERED: ${body.reason}`, isFailure: true };
    case "ignored":
      return { type, text: `IGNORED ${body.counts.join(", ")}`, isFailure: true };
    case "inconsistent":
      return {
        type,
        text: `INCONSISTENT THSM_REQ at entry ${body.seq}: ${body.reason}`,
        isFailure: true,
      };
    case "checkpoint":
      return { type, text: `signs a checkpoint of ${body.size} requests` };
    case "checkpoint-tree":
      return { type, text: `publishes the tree of its checkpoint of ${body.size} requests` };
    case "rejected":
      return { type, text: `key REJECTED, ${body.code}: ${body.reason}`, isFailure: true };
    case "abandoned":
      return { type, text: `key ABANDONED: ${body.reason}`, isFailure: true };
    case "proposed":
    case "ready":
    case "accepted":
    case "activated":
    case "relabelled":
    case "destroyed":
    case "erased":
      return { type, text: `key ${type}` };
    case "kept":
      return { type, text: "key kept: its scheduled deletion is cancelled" };
    case "revived":
      return { type, text: "key revived: its destruction is cancelled" };
    case "undestroyable":
      return { type, text: "key is undestroyable: only node administrators can erase its shares" };
    case "erasure-scheduled": {
      const when =
        body.seconds === undefined
          ? "its administrator erases them"
          : `${body.seconds} s have passed`;
      return { type, text: `keeps its shares until ${when}` };
    }
    case "closed":
      return { type, text: "has cancelled the erasure of its shares" };
    case "statement-submitted":
      return { type, text: `submits statement ${statementId(body.text)}` };
    case "statement-vetoed":
      return { type, text: `delivers a veto of statement ${statementId(body.text)}` };
    case "skr-expected":
      return { type, text: `will report the SKR of statement ${body.statement}` };
    case "skr-written":
      return { type, text: `has written an SKR under statement ${body.statement}` };
    case "statement-closed":
      return { type, text: `has stored the veto of statement ${body.statement}` };
    case "guard-continued":
      return { type, text: `agrees that approvals stay valid under guard ${body.statement}` };
    case "guard-confirmed":
      return { type, text: `agrees to guard ${body.statement}` };
    case "guard-rejected":
      return { type, text: `rejects guard ${body.statement}` };
    case "guard-bound":
      return { type, text: `has stored guard ${body.statement}` };
    case "node-settings":
      return {
        type,
        text: `runs with a deletion delay of ${body.destroyDelaySeconds} s and the clients ${body.members.join(",")}`,
      };
    case "share-proved":
      return { type, text: "new share proved" };
    case "zone-known":
      return { type, text: "enforces the key's zone restriction" };
    case "redeal-proposed": {
      const to = `${body.threshold} of ${body.parties.join(",")}`;
      return { type, text: `requests a redeal to ${to}: ${body.reason}` };
    }
    case "reshare-proposed":
    case "redeal-wished": {
      const to = `${body.threshold} of ${body.parties.join(",")}`;
      const guard = namedCustodianSet(body);
      const how = [
        ...(body.type === "reshare-proposed" ? ["without a dealer"] : []),
        ...(optionsOf(body).restores === undefined ? [] : ["from a backup"]),
        ...(guard === undefined ? [] : [`recoverable by ${custodianSetText(guard)}`]),
        ...(body.clients === undefined ? [] : [`for the clients ${body.clients.join(",")}`]),
      ].join(", ");
      return { type, text: `requests a redeal to ${to}, ${how}: ${body.reason}` };
    }
    case "redeal-vouched":
      return { type, text: "has received a custodian's approval and part of the backup" };
    case "backed-up": {
      const guard = namedCustodianSet(body);
      return {
        type,
        text: `key BACKED UP${guard === undefined ? "" : `: recoverable by ${custodianSetText(guard)}`}`,
      };
    }
    case "redeal-known":
    case "redeal-seen":
      return { type, text: "acknowledges the redeal request" };
    case "redeal-approved":
      return { type, text: "its administrator APPROVES the redeal" };
    case "redeal-vetoed":
      return { type, text: "its administrator REJECTS the redeal", isFailure: true };
    case "redeal-released":
      return { type, text: "releases its share to the dealer" };
    case "redeal-ended":
      return { type, text: `redeal cancelled: ${body.reason}`, isFailure: true };
    case "redealt":
      return {
        type,
        text: `redeals the key to ${body.parties.join(",")} as epoch ${body.epoch}`,
      };
    case "redealt-rejected":
      return { type, text: `new share REJECTED, ${body.code}: ${body.reason}`, isFailure: true };
    case "redealt-ready":
    case "redealt-accepted":
    case "redealt-confirmed":
      return { type, text: `new share ${type.slice("redealt-".length)}` };
    case "joint-activated":
    case "redealt-activated":
      return { type, text: "key signs with its new shares" };
    case "redealt-erased":
      return { type, text: "old share erased" };
    case "refresh-proposed":
      return { type, text: "requests a refresh of the key's shares" };
    case "joint-known":
    case "refresh-known":
      return { type, text: "supports refreshes of this key" };
    case "refresh-ready":
      return { type, text: "is ready for the refresh" };
    case "refresh-refused":
      return { type, text: `REFUSES the refresh: ${body.reason}`, isFailure: true };
    case "joint-dealt":
    case "refresh-dealt":
      return { type, text: "has dealt its sub-shares" };
    case "refresh-ended":
      return { type, text: `refresh cancelled: ${body.reason}`, isFailure: true };
    case "refreshed":
      return {
        type,
        text: `publishes the public record of the refreshed shares, epoch ${body.epoch}`,
      };
    case "joint-rejected":
    case "refreshed-rejected":
      return { type, text: `new share REJECTED, ${body.code}: ${body.reason}`, isFailure: true };
    case "refreshed-accepted":
    case "refreshed-confirmed":
      return { type, text: `new share ${type.slice("refreshed-".length)}` };
    case "refreshed-activated":
      return { type, text: "key signs with its refreshed shares" };
    case "refreshed-erased":
      return { type, text: "old share erased" };
    case "joint-proposed": {
      const guard = namedCustodianSet(body);
      const backup = guard === undefined ? "" : `, recoverable by ${custodianSetText(guard)}`;
      return { type, text: `asks the nodes to deal new shares to each other${backup}` };
    }
    case "joint-ready":
      return { type, text: "is ready for its sub-shares" };
    case "joint-refused":
      return { type, text: `ENDS the attempt: ${body.reason}`, isFailure: true };
    case "joint-ended":
      return { type, text: `attempt cancelled: ${body.reason}`, isFailure: true };
    case "joint-recorded":
      return {
        type,
        text: `publishes the public record of the nodes' ${body.purpose}, epoch ${body.epoch}`,
      };
    case "joint-accepted":
    case "joint-confirmed":
      return { type, text: `new share ${type.slice("joint-".length)}` };
    case "joint-erased":
      return { type, text: "share erased" };
    case "public-relabelled":
    case "public-removed":
      return { type, text: type.replace("-", " key object ") };
    case "bound":
      return { type, text: `key is a session key: it is destroyed by ${body.ends} at the latest` };
    case "let-go":
      return { type, text: `key is scheduled for deletion at ${body.ends}` };
    case "node-started":
    case "object-stored":
    case "object-described":
    case "object-relabelled":
    case "object-removed":
      return { type, text: type.replace("-", " ") };
  }
}

function namesOf(parties: readonly number[], names: TailContext): string[] {
  return parties.map((party) => names.parties[party - 1] ?? `party ${party}`);
}
