/**
 * @module Builds and parses NATS subjects. A subject only routes and filters: the signature alone proves the
 * sender.
 */
import { HsmError } from "../../base/errors.js";
import { memberName } from "../../identity/names.js";

const root = "thsm.v1";

/** The streams, by what they hold. */
export const streamNames = {
  requests: "THSM_REQ",
  shares: "THSM_SHARE",
  audit: "THSM_AUDIT",
  keys: "THSM_KEY",
  deals: "THSM_DEAL",
} as const;
export type StreamName = (typeof streamNames)[keyof typeof streamNames];

/** The streams of the audit log. THSM_DEAL is not one, because its messages are removed once acknowledged. */
export const keptStreams = ["THSM_KEY", "THSM_REQ", "THSM_SHARE", "THSM_AUDIT"] as const;
export type KeptStream = (typeof keptStreams)[number];

/**
 * The last token of the subject of a request and its answers: the request id, or a slot (`seat`) that the
 * session reuses once the request is finished. Slots save memory, because a server tracks every subject ever
 * used.
 */
export type RequestAddress = { readonly rid: string } | { readonly seat: number };

/** A parsed subject, with its routing fields. */
export type Subject =
  | ({ kind: "request"; client: string; session: string } & RequestAddress)
  | ({ kind: "share"; node: string; client: string; session: string } & RequestAddress)
  | { kind: "client-audit"; client: string; session: string }
  | { kind: "node-audit"; node: string }
  /** A separate subject, so that the newest checkpoint can be fetched directly. */
  | { kind: "node-checkpoint"; node: string }
  | { kind: "operator-audit"; operator: string }
  /** A client's report about a node, and the operator's event that clears the node. */
  | { kind: "blame"; client: string; node: string }
  | { kind: "clear"; operator: string; node: string }
  | { kind: "key"; key: string }
  | { kind: "object"; client: string; token: string; object: string }
  | { kind: "deal"; node: string; key: string }
  | { kind: "beat"; node: string }
  /**
   * A round message is signed for `words` and sent on `round`. "ask" also requests the other nodes' messages.
   */
  | { kind: "words"; node: string }
  | { kind: "round"; node: string; to: string; how: "say" | "ask" }
  /** A sub-share from a dealer to another holder in a refresh. */
  | { kind: "piece"; node: string; to: string };

/** The text of a subject. Tokens must have been validated: a wrong one is a programming error. */
export function formatSubject(subject: Subject): string {
  switch (subject.kind) {
    case "request":
      return join("req", subject.client, subject.session, addressText(subject));
    case "share":
      return join("share", subject.node, subject.client, subject.session, addressText(subject));
    case "client-audit":
      return join("audit.client", subject.client, subject.session);
    case "node-audit":
      return join("audit.node", subject.node);
    case "node-checkpoint":
      return join("audit.node", subject.node, "checkpoint");
    case "operator-audit":
      return join("audit.operator", subject.operator);
    case "blame":
      return join("audit.blame", subject.client, subject.node);
    case "clear":
      return join("audit.operator", subject.operator, subject.node);
    case "key":
      return join("key", subject.key);
    case "object":
      return join("key.object", subject.client, subject.token, subject.object);
    case "deal":
      return join("deal", subject.node, subject.key);
    case "beat":
      return join("beat", subject.node);
    case "words":
      return join("round", subject.node);
    case "round":
      return join("round", subject.node, subject.to, subject.how);
    case "piece":
      return join("prep", subject.node, subject.to, "piece");
  }
}

/** @throws HsmError `ERR_INVALID_MESSAGE` for a subject that is not one of ours. */
export function parseSubject(text: string): Subject {
  const tokens = text.split(".");
  const [thsm, v1, kind, a = "", b = "", c = "", d = ""] = tokens;
  const known =
    thsm === "thsm" && v1 === "v1" && tokens.every((token, i) => i < 3 || memberName.test(token));
  if (known) {
    if (kind === "req" && tokens.length === 6) {
      return { kind: "request", client: a, session: b, ...parseAddress(c) };
    }
    if (kind === "share" && tokens.length === 7) {
      return { kind: "share", node: a, client: b, session: c, ...parseAddress(d) };
    }
    if (kind === "audit" && a === "client" && tokens.length === 6) {
      return { kind: "client-audit", client: b, session: c };
    }
    if (kind === "audit" && a === "node" && tokens.length === 5) {
      return { kind: "node-audit", node: b };
    }
    if (kind === "audit" && a === "node" && c === "checkpoint" && tokens.length === 6) {
      return { kind: "node-checkpoint", node: b };
    }
    if (kind === "audit" && a === "operator" && tokens.length === 5) {
      return { kind: "operator-audit", operator: b };
    }
    if (kind === "audit" && a === "operator" && tokens.length === 6) {
      return { kind: "clear", operator: b, node: c };
    }
    if (kind === "audit" && a === "blame" && tokens.length === 6) {
      return { kind: "blame", client: b, node: c };
    }
    if (kind === "key" && tokens.length === 4) return { kind: "key", key: a };
    if (kind === "key" && a === "object" && tokens.length === 7) {
      return { kind: "object", client: b, token: c, object: d };
    }
    if (kind === "deal" && tokens.length === 5) return { kind: "deal", node: a, key: b };
    if (kind === "beat" && tokens.length === 4) return { kind: "beat", node: a };
    if (kind === "round" && tokens.length === 4) return { kind: "words", node: a };
    if (kind === "round" && tokens.length === 6 && (c === "say" || c === "ask")) {
      return { kind: "round", node: a, to: b, how: c };
    }
    if (kind === "prep" && tokens.length === 6 && c === "piece") {
      return { kind: "piece", node: a, to: b };
    }
  }
  throw new HsmError("ERR_INVALID_MESSAGE", `no message has the subject ${JSON.stringify(text)}`);
}

/** Where a node answers the request on `subject`. */
export function answerSubject(subject: string, node: string): string {
  return join("share", node, subject.slice(join("req", "").length));
}

/** The subject of the request that an answer's subject belongs to. */
export function answeredSubject(subject: string): string {
  return join("req", ...subject.split(".").slice(4));
}

export function keySubject(key: string): string {
  return formatSubject({ kind: "key", key });
}

export const allRequests = "thsm.v1.req.>";
export const allShares = "thsm.v1.share.>";
export const allAudit = "thsm.v1.audit.>";
export const allKeys = "thsm.v1.key.>";
export const allDeals = "thsm.v1.deal.>";
export const allBeats = "thsm.v1.beat.*";
/** The status probe, which asks nodes for a heartbeat now. Its payload is ignored. */
export const statusProbeSubject = "thsm.v1.call";
/** The events that determine which nodes clients avoid. */
export const allBlames = "thsm.v1.audit.blame.*.*";
export const allClears = "thsm.v1.audit.operator.*.*";

/** The answers to one session's requests. */
export function sharesTo(client: string, session: string): string {
  return join("share.*", client, session, "*");
}
export function dealsTo(node: string): string {
  return join("deal", node, ">");
}
/** The round messages addressed to a node. */
export function roundMessagesTo(node: string): string {
  return join("round.*", node, ">");
}

/** The sub-shares addressed to a node. */
export function subSharesTo(node: string): string {
  return join("prep.*", node, "piece");
}

/** The subject of the hint that a message is stored (`hints.ts`). */
export function storedSubject(subject: string): string {
  return `${root}.stored.${subject.slice(root.length + 1)}`;
}

/** A request id is longer, so the two cannot be confused. */
const slotForm = /^(?:0|[1-9]\d{0,5})$/;

function parseAddress(text: string): RequestAddress {
  return slotForm.test(text) ? { seat: Number(text) } : { rid: text };
}

function addressText(address: RequestAddress): string {
  return "seat" in address ? String(address.seat) : address.rid;
}

function join(...tokens: readonly string[]): string {
  return `${root}.${tokens.join(".")}`;
}
