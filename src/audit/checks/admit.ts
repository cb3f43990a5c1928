/**
 * @module Validates a stream entry: its signature, its format, that payload and subject agree, and that the
 * sender may publish it. The signature is the expensive part, so the caller verifies it between `open` and
 * `admit`, possibly on another thread.
 */
import { HsmError } from "../../base/errors.js";
import type { Cluster, Member } from "../../identity/cluster.js";
import type { AuditEvent } from "../../streams/wire/audit-events.js";
import {
  notSigned,
  signatureClaim,
  type SignatureClaim,
  type StoredMessage,
} from "../../streams/wire/envelope.js";
import type { KeyEvent } from "../../streams/wire/keys.js";
import type { TokenObjectEvent } from "../../streams/wire/objects.js";
import {
  readAuditEvent,
  readKeyEvent,
  readObjectEvent,
  readRequests,
  readShares,
} from "../../streams/wire/open.js";
import { mapParts, type NonEmpty } from "../../streams/wire/parts.js";
import type { Entry } from "../../streams/access/read.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import { parseSubject, type KeptStream } from "../../streams/wire/subjects.js";
import { parseJson } from "../../base/validation/validate.js";
import { adoptIfNext } from "../../streams/topics/topic-reader.js";
import type { FindingCode, Reporter } from "./findings.js";
import {
  isClusterEvent,
  readClusterEvent,
  readSender,
  type ClusterEvent,
} from "../../streams/wire/cluster-events.js";

/** A message together with its checked body. */
export interface Read<B> {
  readonly message: StoredMessage;
  readonly body: B;
}

/** The owner of a hash chain: a node, or one session of a client. */
export interface ChainOwner {
  /** A unique name, as used in findings. */
  readonly name: string;
  readonly whose: { readonly node: string } | { readonly client: string };
}

/** A message's place in a hash chain. */
export interface ChainLink {
  readonly owner: ChainOwner;
  readonly n: number;
  readonly prev: string;
}

export type Admitted = { readonly link: ChainLink | undefined } & (
  | ({ readonly kind: "request" } & Read<SignRequest>)
  | ({ readonly kind: "share" } & Read<ShareMessage>)
  | ({ readonly kind: "key" } & Read<KeyEvent>)
  | ({ readonly kind: "cluster" } & Read<ClusterEvent>)
  | ({ readonly kind: "object" } & Read<TokenObjectEvent>)
  | ({ readonly kind: "audit" } & Read<AuditEvent>)
  | ({ readonly kind: "unknown" } & Read<undefined>)
);

/** A parsed entry whose signature is not verified yet. */
export interface Opened {
  readonly stream: KeptStream;
  readonly entry: Entry;
  /** The claimed signer and signature. Undefined if the entry is malformed or its signer is unknown. */
  readonly claim: SignatureClaim | undefined;
  /** One for each key of a request or an answer, and otherwise one. */
  readonly admitted: NonEmpty<Admitted> | undefined;
  /** Why the entry is rejected even if its signature is valid. */
  readonly rejection: HsmError | undefined;
}

export function open(cluster: Cluster, stream: KeptStream, entry: Entry): Opened {
  let claim: SignatureClaim | undefined;
  try {
    if ("junk" in entry) throw entry.junk;
    claim = signatureClaim(cluster, entry.message);
    const admitted = readParts(stream, entry.message, claim.member);
    const [first] = admitted;
    requireSender(claim.member, first);
    // The next entry may come from a new member. A roster's approvals prove it, so this message's signer does not matter.
    if (first.kind === "cluster") adoptIfNext(cluster, first.body);
    return { stream, entry, claim, admitted, rejection: undefined };
  } catch (error) {
    if (!(error instanceof HsmError)) throw error;
    return { stream, entry, claim, admitted: undefined, rejection: error };
  }
}

/** Returns the admitted message. For an invalid entry, reports a finding and returns undefined. */
export function admit(
  { stream, entry, claim, admitted, rejection }: Opened,
  isSigned: boolean,
  report: Reporter,
): NonEmpty<Admitted> | undefined {
  const isForged = claim !== undefined && !isSigned && "message" in entry;
  const wrong = isForged ? notSigned(entry.message, claim.member) : rejection;
  if (wrong !== undefined) {
    const where = "message" in entry ? `stored at ${entry.message.time}` : "not a valid message";
    report({
      code: codeOf(wrong),
      stream,
      seq: [entry.seq],
      text: `entry ${entry.seq} of ${stream}, ${where}: ${wrong.message}`,
      ...("message" in entry && { basis: `${entry.message.hash} ${entry.message.time}` }),
    });
    return undefined;
  }
  if (admitted?.[0].kind === "unknown") {
    const { subject, time } = admitted[0].message;
    report({
      code: "AUDIT_UNKNOWN_EVENT",
      stream,
      seq: [entry.seq],
      text: `${claim?.member.role} ${claim?.member.name} published an event on ${subject} at ${time} whose type is unknown to this version`,
    });
  }
  return admitted;
}

/** @throws HsmError for a malformed message */
export function readParts(
  stream: KeptStream,
  message: StoredMessage,
  sender?: Member,
): NonEmpty<Admitted> {
  switch (stream) {
    case "THSM_REQ":
      return mapParts(readRequests(message), (part) => ({
        kind: "request",
        ...part,
        link: undefined,
      }));
    case "THSM_SHARE":
      return mapParts(readShares(message), (body) => ({
        kind: "share",
        message,
        body,
        link: linkOf(body),
      }));
    case "THSM_KEY":
      return [readKeyEntry(message) ?? unknown(message, sender)];
    case "THSM_AUDIT": {
      const body = readAuditEvent(message);
      if (body === undefined) return [unknown(message, sender)];
      return [{ kind: "audit", message, body, link: "n" in body ? linkOf(body) : undefined }];
    }
  }
}

function readKeyEntry(message: StoredMessage): Admitted | undefined {
  if (isClusterEvent(message)) {
    const event = readClusterEvent(message);
    return event && { kind: "cluster", message, body: event, link: undefined };
  }
  if (parseSubject(message.subject).kind === "object") {
    const object = readObjectEvent(message);
    return object && { kind: "object", message, body: object, link: undefined };
  }
  const body = readKeyEvent(message);
  return body && { kind: "key", message, body, link: "node" in body ? linkOf(body) : undefined };
}

type Chained = { readonly n: number; readonly prev: string } & (
  | { readonly node: string }
  | { readonly client: string; readonly session: string }
);

function linkOf(body: Chained): ChainLink {
  const { n, prev } = body;
  // Test for the node first, because an answer also names the client and session.
  if ("node" in body) {
    const { node } = body;
    return { owner: { name: `node ${node}`, whose: { node } }, n, prev };
  }
  const { client, session } = body;
  return { owner: { name: `client ${client} in session ${session}`, whose: { client } }, n, prev };
}

/** An event of a later version still has its place in the hash chain. */
function unknown(message: StoredMessage, sender?: Member): Admitted {
  const { n, prev }: Record<string, unknown> = Object(parseJson(message.payload));
  const subject = parseSubject(message.subject);
  const owner =
    sender?.role === "node"
      ? { node: sender.name }
      : subject.kind === "client-audit"
        ? { client: subject.client, session: subject.session }
        : undefined;
  const isLinked =
    owner !== undefined &&
    typeof n === "number" &&
    Number.isSafeInteger(n) &&
    typeof prev === "string";
  return {
    kind: "unknown",
    message,
    body: undefined,
    link: isLinked ? linkOf({ ...owner, n, prev }) : undefined,
  };
}

function requireSender(sender: Member, { kind, message, body }: Admitted): void {
  const named =
    kind === "unknown"
      ? namedBySubject(message.subject)
      : kind === "cluster"
        ? readSender(body)
        : namedByBody(body);
  if (named !== undefined && (named.role !== sender.role || named.name !== sender.name)) {
    throw new HsmError(
      "ERR_UNKNOWN_SENDER",
      `a message from ${named.role} ${named.name} is signed by ${sender.role} ${sender.name}`,
    );
  }
}

function namedByBody(body: object = {}): Pick<Member, "role" | "name"> {
  // An answer also names its client, and a misbehaviour report or a clearance also names the node.
  const isNode = Object.hasOwn(body, "node") && Reflect.get(body, "type") !== "misbehaviour";
  const role = Object.hasOwn(body, "operator") ? "operator" : isNode ? "node" : "client";
  return { role, name: String(Reflect.get(body, role)) };
}

function namedBySubject(text: string): Pick<Member, "role" | "name"> | undefined {
  const subject = parseSubject(text);
  if (subject.kind === "node-audit" || subject.kind === "node-checkpoint")
    return { role: "node", name: subject.node };
  if (subject.kind === "client-audit" || subject.kind === "blame")
    return { role: "client", name: subject.client };
  if (subject.kind === "operator-audit" || subject.kind === "clear") {
    return { role: "operator", name: subject.operator };
  }
  return undefined;
}

function codeOf(error: HsmError): FindingCode {
  if (error.code === "ERR_INVALID_SIGNATURE") return "AUDIT_BAD_SIGNATURE";
  return error.code === "ERR_UNKNOWN_SENDER" ? "AUDIT_UNKNOWN_SENDER" : "AUDIT_BAD_MESSAGE";
}
