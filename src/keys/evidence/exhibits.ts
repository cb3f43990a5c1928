/**
 * @module Verifies and indexes the messages in the evidence against a node: chain links, requests, answers and
 * the key.
 */
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { isDealing, requestedDealing } from "../dealing.js";
import type { KeyRecord } from "../key-record.js";
import { KeyTracker } from "../key-tracker.js";
import type { ThresholdKey } from "../../scheme/index.js";
import type { AuditEvent } from "../../streams/wire/audit-events.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import { isStep, type KeyEvent } from "../../streams/wire/keys.js";
import {
  readAuditEvent,
  readKeyEvent,
  readRequests,
  readShares,
  verifySender,
} from "../../streams/wire/open.js";
import type { NonEmpty } from "../../streams/wire/parts.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { thresholdKeyOf } from "../threshold-key.js";

export interface ExaminedMessage {
  readonly stream: string;
  readonly subject: string;
  readonly hash: string;
  readonly by: string;
  readonly time: string | undefined;
}

/** A share answer, with the request that it is bound to. */
export interface BoundAnswer {
  readonly hash: string;
  readonly body: ShareMessage;
  readonly request: SignRequest;
}

/** A message's place in its node's chain. */
export interface NodeLink {
  readonly hash: string;
  readonly n: number;
  readonly prev: string;
}

/** The contents of the evidence. Each message's sender is verified. */
export class Exhibits {
  readonly links: NodeLink[] = [];
  readonly examined: ExaminedMessage[] = [];
  readonly #lives: KeyTracker;
  readonly #requests = new Map<string, SignRequest>();
  readonly #shares: { hash: string; parts: NonEmpty<ShareMessage> }[] = [];

  /** @throws HsmError for a message with a wrong sender, or one that is out of order */
  constructor(cluster: Cluster, node: string, messages: readonly SignedMessage[]) {
    this.#lives = new KeyTracker(cluster, { isExcerpt: true });
    for (const [index, message] of messages.entries()) this.#take(cluster, node, message, index);
  }

  #take(cluster: Cluster, node: string, message: SignedMessage, index: number): void {
    const { stream, subject, hash } = message;
    const body = read(message);
    const role = roleOf(body);
    const { name } = verifySender(cluster, message, body, role);
    this.examined.push({ stream, subject, hash, by: `${role} ${name}`, time: timeOf(body) });
    if ("prev" in body && "node" in body && body.node === node)
      this.links.push({ hash, n: body.n, prev: body.prev });
    if (stream === streamNames.keys) this.#takeKey(message, index);
    if (stream === streamNames.requests)
      for (const part of readRequests(message)) this.#requests.set(part.message.hash, part.body);
    if (stream === streamNames.shares) this.#shares.push({ hash, parts: readShares(message) });
  }

  /**
   * Treats a later dealing as the key's first one. Its record has all values needed to verify its shares, and
   * the node has accepted it.
   */
  #takeKey(message: SignedMessage, index: number): void {
    const event = readKeyEvent(message);
    if (event !== undefined && event.type !== "proposed" && isDealing(event)) {
      const { ...record } = event;
      this.#lives.take({ ...record, type: "proposed" }, message.hash);
    } else if (event !== undefined && isStep(event, "accept")) {
      const { ...acceptance } = event;
      this.#lives.take({ ...acceptance, type: "accepted" }, message.hash);
    } else {
      this.#lives.apply({ ...message, seq: index + 1, time: "" });
    }
  }

  /** The key as the node accepted it. @throws HsmError if the evidence lacks the acceptance */
  key(node: string): { record: KeyRecord; key: ThresholdKey } {
    const [record] = this.#lives.all();
    const party = record === undefined ? 0 : record.dealing.parties.indexOf(node) + 1;
    if (record === undefined || !record.dealing.accepted.has(party)) {
      throw invalidEvidence(`there is no record of a key that node ${node} accepted`);
    }
    return { record, key: thresholdKeyOf(record.proposal) };
  }

  /** Every share answer, with the request that it is bound to. @throws HsmError */
  answers({ keyId, dealing }: KeyRecord): BoundAnswer[] {
    return this.#shares.flatMap(({ hash, parts }) => {
      // The parts for other keys prove nothing without those keys' records.
      const body = parts.find(({ key }) => key === keyId) ?? parts[0];
      if (body.shares === undefined) return [];
      const request = this.#requests.get(body.request);
      const fits =
        request !== undefined &&
        request.rid === body.rid &&
        request.client === body.client &&
        request.session === body.session &&
        [request.key, body.key].every((key) => key === keyId) &&
        [request.epoch, body.epoch].every((epoch) => epoch === dealing.epoch) &&
        request.dealing === requestedDealing(dealing) &&
        dealing.parties[body.party - 1] === body.node;
      if (!fits)
        throw invalidEvidence(
          `the answer ${hash} does not match the requests and the key in the evidence`,
        );
      return [{ hash, body, request }];
    });
  }
}

type Body = SignRequest | ShareMessage | KeyEvent | AuditEvent;

/** Of a message with parts, only the fields that they have in common may be used. */
function read(message: SignedMessage): Body {
  const { stream } = message;
  if (stream === streamNames.requests) return readRequests(message)[0].body;
  if (stream === streamNames.shares) return readShares(message)[0];
  if (stream === streamNames.keys) return readKeyEvent(message) ?? unknownEvent();
  if (stream === streamNames.audit) return readAuditEvent(message) ?? unknownEvent();
  throw invalidEvidence("one message does not belong to a stream of the audit log");
}

function unknownEvent(): never {
  throw invalidEvidence("one event has a type that is unknown to this version");
}

function roleOf(body: Body): "node" | "client" | "operator" {
  if ("operator" in body) return "operator";
  const isOfNode = "node" in body && "prev" in body;
  return isOfNode ? "node" : "client";
}

function timeOf(body: Body): string | undefined {
  return "time" in body ? body.time : undefined;
}

export function invalidEvidence(text: string): HsmError {
  return new HsmError("ERR_INVALID_MESSAGE", text);
}
