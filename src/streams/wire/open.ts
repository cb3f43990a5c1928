/**
 * @module Validates received messages: first the format, then that payload and subject agree, then the sender.
 */
import { HsmError } from "../../base/errors.js";
import type { Cluster, Member, Role } from "../../identity/cluster.js";
import { parseJson, validated, validatedKnown } from "../../base/validation/validate.js";
import { auditEvents, isCheckpoint, type AuditEvent } from "./audit-events.js";
import { Heartbeat, NodeReport } from "./beats.js";
import { fromOlderReport } from "./older-report.js";
import { verifyMessage, type SignedMessage } from "./envelope.js";
import { maxInputBytes, usualMaxInputs } from "./fields.js";
import {
  isKeyEventType,
  keyEventClass,
  maxKeyPayloadBytes,
  stepOf,
  type KeyEvent,
} from "./keys.js";
import { isPreimageList } from "./limits.js";
import { objectEvents, type TokenObjectEvent } from "./objects.js";
import { hasParts, mapParts, partOf, splitParts, withPartHash, type NonEmpty } from "./parts.js";
import { SignRequest } from "./requests.js";
import { ShareMessage } from "./shares.js";
import { parseSubject, type RequestAddress, type Subject } from "./subjects.js";
import { requiringVersion, unknownField } from "./key-event.js";

const code = "ERR_INVALID_MESSAGE";
/** Input limit of the original RSA scheme, which signs nothing longer than a modulus. */
const maxFirstInputBytes = 512;

/**
 * Each `read…` function checks only the format and the routing fields, so that the caller can skip irrelevant
 * messages without paying for a signature check. The caller must then call `verifySender`.
 * @throws HsmError `ERR_INVALID_MESSAGE`
 */
export function readRequests<Message extends SignedMessage>(
  message: Message,
  plain: unknown = parseJson(message.payload),
): NonEmpty<{ readonly message: Message; readonly body: SignRequest }> {
  if (!hasParts(plain)) return [{ message, body: validateRequest(message, plain) }];
  const parts = mapParts(splitParts("request", plain), (part, index) => ({
    message: partOf(message, index),
    body: validateRequest(message, part),
  }));
  const inputs = parts.flatMap(({ body }) => body.inputs);
  const { kind, attempt } = parts[0].body;
  // One answer has all parts, and must fit into a message even with RSA's share proofs.
  if (inputs.length > usualMaxInputs || inputs.join("").length > 2 * maxInputBytes)
    throw new HsmError(
      code,
      `expected at most ${usualMaxInputs} inputs and ${maxInputBytes} bytes`,
    );
  if (kind !== "sign" || attempt !== 1)
    throw new HsmError(code, "only the first attempt of a signing may have parts");
  return parts;
}

/** Reads a request for one key, or one part of a request. @see readRequests */
export function readRequest(message: SignedMessage): SignRequest {
  const own = readRequests(message).find((part) => part.message.hash === message.hash);
  if (own === undefined) throw new HsmError(code, "expected a request for one key");
  return own.body;
}

function validateRequest(message: SignedMessage, plain: unknown): SignRequest {
  const body = validated(SignRequest, dropUnknownFields(SignRequest, plain), code);
  const subject = requireSubject(message, "request");
  const { client, session } = subject;
  requireAgreement(message, { client, session, ...ridOf(subject) }, body);
  const lengths = body.inputs.map((input) => input.length / 2);
  const longest = isFirstScheme(body) ? maxFirstInputBytes : maxInputBytes;
  const all = lengths.reduce((sum, one) => sum + one, 0);
  if (Math.max(...lengths) > longest || all > maxInputBytes) {
    const text = `expected at most ${longest} bytes per input and ${maxInputBytes} bytes in total`;
    throw new HsmError(code, text);
  }
  if (body.encoding !== "eddsa" && lengths.includes(0)) {
    throw new HsmError(code, "only an eddsa input may be empty");
  }
  const salts = body.encoding === "pss" ? body.inputs.length : 0;
  if (isFirstScheme(body) && (body.salts?.length ?? 0) !== salts) {
    throw new HsmError(code, "expected one salt per input for pss, and none otherwise");
  }
  return body;
}

/** A node's answer for each key of a request that it has answered. @see readRequests */
export function readShares(
  message: SignedMessage,
  plain: unknown = parseJson(message.payload),
): NonEmpty<ShareMessage> {
  if (!hasParts(plain)) return [readShare(message, plain)];
  return mapParts(splitParts("answer", plain), (part) => readShare(message, withPartHash(part)));
}

/** Reads the answer to a request for one key. @see readRequests */
export function readShare(
  message: SignedMessage,
  plain: unknown = parseJson(message.payload),
): ShareMessage {
  const body = validated(ShareMessage, plain, code);
  const subject = requireSubject(message, "share");
  const { node, client, session } = subject;
  requireAgreement(message, { node, client, session, ...ridOf(subject) }, body);
  if ((body.kind === "refusal") !== (body.shares === undefined)) {
    throw new HsmError(
      code,
      "a response must contain shares unless it is a refusal, and a refusal must contain none",
    );
  }
  return body;
}

/** @see readRequests. Undefined for an event type of a later version: readers skip those. */
export function readKeyEvent(
  message: SignedMessage,
  plain: unknown = parseJson(message.payload),
): KeyEvent | undefined {
  const type = readType(plain);
  const { key } = requireSubject(message, "key");
  requireRecoverable(message);
  if (!isKeyEventType(type)) return undefined;
  // Nodes of every release skip a record that has a `node` field, so all other members must reject it too.
  const isRecord = stepOf({ type }) === "deal" && !Object.hasOwn(Object(plain), "node");
  const format = keyEventClass(type);
  const body = isRecord ? readRecord(format, Object(plain)) : validated(format, plain, code);
  requireAgreement(message, { key }, body);
  return body;
}

/**
 * Releases up to 0.2.0 refuse an unknown field of an RSA record, and drop that of any other. All members must reach the
 * same verdict, so the field is dropped here too. But it may restrict the key, so the result names it.
 */
function readRecord(format: new () => KeyEvent, plain: Record<string, unknown>): KeyEvent {
  const isRequiring = plain["version"] === requiringVersion;
  const empty = new format();
  const { algorithm } = plain;
  const isField = (name: string): boolean => {
    // Release 0.4.0 does not know this field, so no value of it may change whether the record is valid.
    if (name === "roundTags")
      return plain[name] === true && (algorithm === "p256" || algorithm === "p384");
    return (
      Object.hasOwn(empty, name) && (isRequiring || (name !== "requires" && name !== "limits"))
    );
  };
  const unknown = Object.keys(plain).find((name) => !isField(name));
  if (unknown === undefined) return validated(format, plain, code);
  const name = unknown.slice(0, 40).replaceAll(/\W/g, "_");
  if (!isRequiring && isFirstScheme(plain)) {
    throw new HsmError(code, `${format.name}: unknown property "${name}"`);
  }
  const known = Object.fromEntries(Object.entries(plain).filter(([one]) => isField(one)));
  const body = validated(format, known, code);
  // Otherwise any client could add a field in a refresh on old nodes, and so disable the key at their upgrade.
  const mayRestrict = isRequiring || body.type === "proposed";
  return mayRestrict ? Object.assign(body, { [unknownField]: name }) : body;
}

/** @see readKeyEvent */
export function readObjectEvent(message: SignedMessage): TokenObjectEvent | undefined {
  const plain = parseJson(message.payload);
  const type = readType(plain);
  const { client, token, object } = requireSubject(message, "object");
  requireRecoverable(message);
  if (!isKnown(objectEvents, type)) return undefined;
  const body = validated<TokenObjectEvent>(objectEvents[type], plain, code);
  requireAgreement(message, { client, token, object }, body);
  return body;
}

/** @see readKeyEvent */
export function readAuditEvent(message: SignedMessage): AuditEvent | undefined {
  const plain = parseJson(message.payload);
  const type = readType(plain);
  const subject = parseSubject(message.subject);
  if (!isKnown(auditEvents, type)) return undefined;
  const body = validated<AuditEvent>(auditEvents[type], plain, code);
  const isOfNode = body.type === "misbehaviour" || body.type === "node-cleared";
  if (subject.kind === "client-audit" && !isOfNode) {
    requireAgreement(message, { client: subject.client, session: subject.session }, body);
  } else if (subject.kind === "node-audit" && !isOfNode && !isCheckpoint(body)) {
    requireAgreement(message, { node: subject.node }, body);
  } else if (subject.kind === "node-checkpoint" && isCheckpoint(body)) {
    requireAgreement(message, { node: subject.node }, body);
  } else if (subject.kind === "blame" && body.type === "misbehaviour") {
    requireAgreement(message, { client: subject.client, node: subject.node }, body);
  } else if (subject.kind === "clear" && body.type === "node-cleared") {
    requireAgreement(message, { operator: subject.operator, node: subject.node }, body);
  } else if (subject.kind === "operator-audit" && body.type === "rotated") {
    requireAgreement(message, { operator: subject.operator }, body);
  } else {
    throw new HsmError(code, `this audit event is not allowed on subject ${message.subject}`);
  }
  return body;
}

/** @see readRequests */
export function readHeartbeat(message: SignedMessage): Heartbeat | NodeReport {
  const plain = parseJson(message.payload);
  const has = (field: string): boolean => Object.hasOwn(Object(plain), field);
  let body: Heartbeat | NodeReport;
  if (has("findings")) body = validatedKnown(NodeReport, plain, code);
  else body = has("missing") ? fromOlderReport(plain) : validated(Heartbeat, plain, code);
  const { node } = requireSubject(message, "beat");
  requireAgreement(message, { node }, body);
  return body;
}

/**
 * Checks that the message is signed by the member that its body names, and that the member has this role.
 * @throws HsmError `ERR_INVALID_SIGNATURE`, `ERR_UNKNOWN_SENDER`
 */
export function verifySender(
  cluster: Cluster,
  message: SignedMessage,
  body: { readonly [Name in Role]?: string },
  role: Role,
  verify: typeof verifyMessage = verifyMessage,
): Member {
  const sender = verify(cluster, message);
  if (sender.role !== role || sender.name !== body[role]) {
    throw new HsmError(
      "ERR_UNKNOWN_SENDER",
      `message of ${role} ${body[role]} is signed by ${sender.role} ${sender.name}`,
    );
  }
  return sender;
}

export function requireSubject<K extends Subject["kind"]>(
  message: SignedMessage,
  kind: K,
): Extract<Subject, { kind: K }> {
  const subject = parseSubject(message.subject);
  if (!isKind(subject, kind)) {
    throw new HsmError(code, `expected a ${kind} subject, got ${message.subject}`);
  }
  return subject;
}

/** An event that a recovery could not publish again must never count, even if THSM_KEY was given a higher limit. */
export function requireRecoverable({ payload }: SignedMessage): void {
  if (payload.length <= maxKeyPayloadBytes) return;
  const text = `expected an event of at most ${maxKeyPayloadBytes} bytes, got ${payload.length}`;
  throw new HsmError(code, text);
}

/** A subject with a reusable slot does not identify its request. */
function ridOf(address: RequestAddress): Readonly<Record<string, string>> {
  return "rid" in address ? { rid: address.rid } : {};
}

function isKind<S extends { kind: string }, K extends string>(
  subject: S,
  kind: K,
): subject is Extract<S, { kind: K }> {
  return subject.kind === kind;
}

export function requireAgreement(
  message: SignedMessage,
  routing: Readonly<Record<string, string>>,
  body: object,
): void {
  for (const field of Object.keys(routing)) {
    if (Reflect.get(body, field) !== routing[field]) {
      throw new HsmError(code, `payload and subject ${message.subject} disagree on ${field}`);
    }
  }
}

/**
 * Drops the fields that this release does not know, because later schemes may add some. Requests of the
 * original RSA scheme are left as they are, so that an unknown field fails validation.
 */
function dropUnknownFields(type: new () => object, plain: unknown): unknown {
  if (typeof plain !== "object" || plain === null || isFirstScheme(plain)) return plain;
  const known = new type();
  // Release 0.2.0 drops any `preimages` and answers, so malformed ones must not invalidate the request in an audit.
  const isKept = (name: string): boolean =>
    name === "preimages" ? isPreimageList(Reflect.get(plain, name)) : Object.hasOwn(known, name);
  if (Object.keys(plain).every(isKept)) return plain;
  return Object.fromEntries(Object.entries(plain).filter(([name]) => isKept(name)));
}

/** Whether this is the only scheme of release 0.1.0, which publishes no events for keys of other schemes. */
function isFirstScheme(body: { readonly algorithm?: unknown; readonly scheme?: unknown }): boolean {
  return body.algorithm === "rsa" && body.scheme === "shoup";
}

export function readType(plain: unknown): string {
  const type = typeof plain === "object" && plain !== null && "type" in plain ? plain.type : "";
  if (typeof type !== "string" || !/^[a-z-]{1,40}$/.test(type)) {
    throw new HsmError(code, "expected an event type");
  }
  return type;
}

export function isKnown<T extends object>(events: T, type: PropertyKey): type is keyof T {
  return Object.hasOwn(events, type);
}
