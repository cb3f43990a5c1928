/**
 * @module The other side of a node: a client and dealer, no cleverer than a test needs.
 */
import { createHash, randomBytes } from "node:crypto";
import type { NatsConnection } from "nats";
import type { Cluster } from "../../src/identity/cluster.js";
import { toHex } from "../../src/base/util/encoding.js";
import type { IdentityKey } from "../../src/identity/identity-key.js";
import { serializeKeyShare } from "../../src/scheme/index.js";
import {
  signMessage,
  type SignedMessage,
  type StoredMessage,
} from "../../src/streams/wire/envelope.js";
import type { KeyEvent } from "../../src/streams/wire/keys.js";
import type { KeyProposed } from "../../src/streams/wire/key-attributes.js";
import { readKeyEvent, readShare, verifySender } from "../../src/streams/wire/open.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader, type Entry } from "../../src/streams/access/read.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import { encryptShare } from "../../src/streams/wire/sealing.js";
import type { ShareMessage } from "../../src/streams/wire/shares.js";
import {
  formatSubject,
  streamNames,
  type RequestAddress,
  type StreamName,
} from "../../src/streams/wire/subjects.js";
import { randomId, timeFromNow } from "../support/ids.js";
import { signRequest } from "../support/requests.js";
import { numbersOf, type TestKey } from "../support/keys.js";
import { eventually } from "../support/eventually.js";

export interface ProposedKey {
  readonly id: string;
  readonly proposal: string;
  readonly key: TestKey;
  readonly record: KeyProposed;
}

export interface Answered {
  readonly message: StoredMessage;
  readonly share: ShareMessage;
}

/** A node that only says that it accepts. */
export interface StandIn {
  readonly name: string;
  readonly connection: NatsConnection;
  readonly key: IdentityKey;
}

export class FakeClient {
  readonly name: string;
  readonly session: string = randomId();
  readonly reader: StreamReader;
  readonly publisher: Publisher;
  readonly #key: IdentityKey;
  readonly #cluster: Cluster;
  readonly #standIn: StandIn;
  #seq = 0;

  constructor(
    name: string,
    connection: NatsConnection,
    key: IdentityKey,
    cluster: Cluster,
    standIn: StandIn,
  ) {
    this.name = name;
    this.#key = key;
    this.#cluster = cluster;
    this.#standIn = standIn;
    this.reader = new StreamReader(connection);
    this.publisher = new Publisher(connection, this.reader, name);
  }

  async say(stream: StreamName, subject: string, body: object): Promise<SignedMessage> {
    const message = signMessage(this.#key, stream, subject, body);
    await this.publisher.publish(message);
    return message;
  }

  /** Proposes a key; `changes` make the record wrong in some way. */
  async propose(key: TestKey, changes: Partial<KeyProposed> = {}): Promise<ProposedKey> {
    const id = randomBytes(16).toString("hex");
    const record: KeyProposed = {
      version: 1,
      type: "proposed",
      key: id,
      epoch: 0,
      client: this.name,
      token: "zones",
      label: "test",
      id: "01",
      algorithm: "rsa",
      scheme: "shoup",
      ...numbersOf(key),
      threshold: key.group.threshold,
      parties: ["n1", "n2", "n3"],
      minimum: 3,
      encodings: ["pkcs1v15", "pss"],
      hashes: ["sha256", "sha512"],
      maxInputs: 64,
      proofs: "on-failure",
      time: timeFromNow(),
      ...changes,
    };
    const message = await this.say(streamNames.keys, keySubject(id), record);
    return { id, proposal: message.hash, key, record };
  }

  /** Seals party's share to its node's one-time key; `changes` make the dealing wrong. */
  async deal(
    { id, proposal, key }: ProposedKey,
    ready: KeyEvent<"ready">,
    changes: { party?: number; plain?: Uint8Array; client?: string; proposal?: string } = {},
  ): Promise<void> {
    const sealed = await encryptShare(
      {
        key: id,
        epoch: 0,
        client: changes.client ?? this.name,
        node: ready.node,
        party: changes.party ?? ready.party,
        proposal: changes.proposal ?? proposal,
        sealingKey: ready.sealingKey,
      },
      changes.plain ?? shareOf(key, ready.party),
    );
    const subject = formatSubject({ kind: "deal", node: ready.node, key: id });
    await this.say(streamNames.deals, subject, sealed);
  }

  async decide(
    type: "activated" | "abandoned" | "destroyed",
    { id, proposal }: Pick<ProposedKey, "id" | "proposal">,
    accepted: readonly number[] = [1, 2, 3],
  ): Promise<void> {
    const more = {
      activated: { accepted, session: this.session, rid: randomId() },
      abandoned: { reason: "test" },
      destroyed: {},
    }[type];
    const head = { version: 1, type, key: id, client: this.name, proposal };
    const body = { ...head, ...more, time: timeFromNow() };
    await this.say(streamNames.keys, keySubject(id), body);
  }

  /** The whole way to a key that the given nodes can sign with; n3 may be one in name only. */
  async establish(
    key: TestKey,
    nodes: readonly string[],
    changes: Partial<KeyProposed> = {},
  ): Promise<ProposedKey> {
    const proposed = await this.propose(key, { minimum: 2, ...changes });
    for (const node of nodes) {
      await this.deal(proposed, await this.event(proposed.id, node, "ready"));
    }
    for (const node of nodes) await this.event(proposed.id, node, "accepted");
    const accepted = nodes.map((node) => proposed.record.parties.indexOf(node) + 1);
    if (accepted.length < 2) {
      await this.letN3Accept(proposed);
      accepted.push(3);
    }
    await this.decide("activated", proposed, accepted);
    return proposed;
  }

  /** n3, party 3, says that it accepts. */
  async letN3Accept({ id, proposal }: ProposedKey): Promise<void> {
    const node = this.#standIn;
    const message = signMessage(node.key, streamNames.keys, keySubject(id), {
      version: 1,
      type: "accepted",
      key: id,
      node: node.name,
      party: 3,
      proposal,
      time: timeFromNow(),
      n: 1,
      prev: "0".repeat(64),
    });
    await new Publisher(node.connection, this.reader, node.name).publish(message);
  }

  /** All verified events of a key. */
  async events(id: string): Promise<KeyEvent[]> {
    const next = (from: number): Promise<Entry | undefined> =>
      this.reader.nextEntry(streamNames.keys, keySubject(id), from);
    const found: KeyEvent[] = [];
    for (let entry = await next(1); entry !== undefined; entry = await next(entry.seq + 1)) {
      if (!("message" in entry)) continue;
      const event = readKeyEvent(entry.message);
      if (event === undefined) continue;
      verifySender(this.#cluster, entry.message, event, "node" in event ? "node" : "client");
      found.push(event);
    }
    return found;
  }

  /** The types of the nodes' events about a key, in order. */
  async nodeEventTypes(id: string): Promise<string[]> {
    return (await this.events(id)).filter((event) => "node" in event).map(({ type }) => type);
  }

  /** A barrier: resolves when the node has dealt with everything that was published so far. */
  async settle(key: TestKey, node: string): Promise<void> {
    const marker = await this.propose(key);
    await this.event(marker.id, node, "ready");
    await this.decide("abandoned", marker);
    await this.event(marker.id, node, "erased");
  }

  /** A node's event about a key, the `count`-th of its type. */
  async event<T extends Extract<KeyEvent, { node: string }>["type"]>(
    id: string,
    node: string,
    type: T,
    count = 1,
  ): Promise<Extract<KeyEvent, { type: T }>> {
    return await eventually(`${type} by ${node}`, async () => {
      const all = (await this.events(id)).filter(
        (event): event is Extract<KeyEvent, { type: T }> =>
          event.type === type && "node" in event && event.node === node,
      );
      return all[count - 1];
    });
  }

  request(key: string, changes: Partial<SignRequest> = {}): SignRequest {
    const seq = ++this.#seq;
    const { name: client, session } = this;
    const usual = { inputs: [digest(`input ${seq}`)], expires: timeFromNow(60_000) };
    return signRequest({ client, session, seq, key, ...usual, ...changes });
  }

  /** `spot`: where, if not on a subject of its own. */
  signed(request: SignRequest, spot: RequestAddress = request): SignedMessage {
    const { session } = request;
    const at = "seat" in spot ? spot : { rid: spot.rid };
    const subject = formatSubject({ kind: "request", client: this.name, session, ...at });
    return signMessage(this.#key, streamNames.requests, subject, request);
  }

  async send(request: SignRequest): Promise<SignedMessage> {
    const message = this.signed(request);
    await this.publisher.publish(message);
    return message;
  }

  /** The newest answer of a node to a request, verified; undefined when there is none. */
  async answerOf(node: string, { session, rid }: SignRequest): Promise<Answered | undefined> {
    const subject = formatSubject({ kind: "share", node, client: this.name, session, rid });
    const message = await this.reader.last(streamNames.shares, subject);
    if (message === undefined) return undefined;
    const share = readShare(message);
    verifySender(this.#cluster, message, share, "node");
    return { message, share };
  }

  async ask(
    key: string,
    changes: Partial<SignRequest> = {},
    node = "n1",
  ): Promise<Answered & { request: SignRequest }> {
    const request = this.request(key, changes);
    await this.send(request);
    const answer = await eventually("an answer", () => this.answerOf(node, request));
    return { ...answer, request };
  }

  close(): void {
    this.publisher.close();
  }
}

export function shareOf(key: TestKey, party: number): Uint8Array {
  const share = key.shares[party - 1];
  if (share === undefined) throw new Error(`no party ${party}`);
  return serializeKeyShare(share, key.group);
}

export function keySubject(key: string): string {
  return formatSubject({ kind: "key", key });
}

export function digest(text: string): string {
  return toHex(createHash("sha256").update(text).digest());
}
