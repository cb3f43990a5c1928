/**
 * @module Nodes inside the test process, made of src/streams and the scheme, on real connections
 * with their own logins. What they do with a request is the test's to say.
 */
import { randomBytes } from "node:crypto";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { fromBase64url, fromHex, toBase64url } from "../../src/base/util/encoding.js";
import { silentLogger } from "../../src/base/log.js";
import { receiveRequests } from "../../src/node/signing/request-sources.js";
import { softwareVersion } from "../../src/base/package.js";
import {
  encodeMessage,
  type GroupKey,
  parseKeyShare,
  rsaKeyOf,
  ShareSigner,
} from "../../src/scheme/index.js";
import { consume } from "../../src/streams/access/consume.js";
import {
  signMessage,
  type SignedMessage,
  type StoredMessage,
} from "../../src/streams/wire/envelope.js";
import { StreamFollower } from "../../src/streams/access/follow.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { readRequest } from "../../src/streams/wire/open.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import { createRecipientKey, type RecipientKey } from "../../src/streams/wire/sealing.js";
import { nodeConsumer } from "../../src/streams/layout/settings.js";
import {
  allKeys,
  answerSubject,
  formatSubject,
  streamNames,
} from "../../src/streams/wire/subjects.js";
import type { TestCluster } from "../support/cluster.js";
import { numbersOf, testKey, type TestKey } from "../support/keys.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";
import { thresholdKeyOf } from "../../src/keys/threshold-key.js";
import { readEncryptedShare } from "../../src/streams/wire/share-message.js";

export const dealt: TestKey = testKey(1024, 5, 3);
const chain = { n: 1, prev: "0".repeat(64) };
const head = { version: 1, epoch: 0 };
const now = (): string => new Date().toISOString();

/** What a node does with a request. */
export type Behaviour =
  | "sign"
  | "silent"
  /** Answers right, but the client's subscription does not hear it in time. */
  | { readonly delayMs: number }
  /** Answers right, once the test lets it. */
  | { readonly heldUntil: Promise<unknown> }
  | { readonly refuse: string }
  /** Changes the shares before they are sent. */
  | { readonly lie: (shares: string[], request: SignRequest) => string[] }
  /** Changes the whole answer. */
  | { readonly forge: (body: object, request: SignRequest) => object };

/** How a node behaves while a key is dealt. */
export type DealingBehaviour = "accept" | "silent" | "reject" | "useless-key" | "repeat-ready";

/** What a party signs with: absent, its share of `dealt`. */
interface KnownKey {
  readonly group: GroupKey;
  readonly signer: ShareSigner;
}

export class ScriptedNode {
  readonly name: string;
  readonly party: number;
  readonly #cluster: TestCluster;
  readonly #stop = new AbortController();
  readonly #sealing = new Map<string, RecipientKey>();
  readonly #lives: KeyTracker;
  /** Keys that were really dealt; all others are `dealt`. */
  readonly #signers = new Map<string, KnownKey>();
  readonly #seen = new Set<string>();
  behaviour: Behaviour = "sign";
  dealing: DealingBehaviour = "accept";
  /** Requests that named this party. */
  readonly asked: SignRequest[] = [];
  publisher!: Publisher;
  #follower!: StreamFollower;
  #connection: NatsConnection | undefined;
  /** Attaches a share proof to each share. */
  proves = false;
  /** Its answers reach the client, and the stream refuses them: all, or every second one. */
  isPastStream: boolean | "alternately" = false;
  readonly withheld: SignedMessage[] = [];
  #chain: { n: number; prev: string } = { n: 100, prev: chain.prev };
  #beat = 0;
  #resetMs = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(cluster: TestCluster, party: number) {
    this.#cluster = cluster;
    this.party = party;
    this.name = `n${party}`;
    this.#lives = new KeyTracker(cluster.cluster);
  }

  async start(): Promise<this> {
    const connection = await this.#cluster.connect(this.name);
    this.#connection = connection;
    const reader = new StreamReader(connection);
    this.publisher = new Publisher(connection, reader, this.name);
    const common = { connection, consumer: nodeConsumer(this.name), log: silentLogger };
    const { signal } = this.#stop;
    const { cluster } = this.#cluster;
    receiveRequests({
      connection,
      reader,
      cluster,
      signal,
      stored: 0,
      seen: 0,
      isOver: () => false,
      record: () => Promise.resolve(),
      handle: (entry) => "message" in entry && this.#take(entry.message),
    });
    void consume({
      ...common,
      stream: streamNames.deals,
      signal,
      ignore: (_, junk) => junk.ack(),
      handle: ({ message, ack }) => {
        ack();
        void this.#open(readEncryptedShare("dealt", message));
      },
    });
    this.#follower = new StreamFollower({
      connection,
      reader,
      stream: streamNames.keys,
      filter: allKeys,
      log: silentLogger,
      apply: (message) => {
        const change = this.#lives.apply(message);
        if (change?.record !== undefined) void this.#onKey(change.event.type, change.record);
      },
    });
    this.#timer = setInterval(() => this.beat(), 500);
    this.#timer.unref();
    return this;
  }

  /** Behaves well again, and ignores the requests that earlier tests have left in the stream. */
  reset(): void {
    Object.assign(this, { behaviour: "sign", proves: false, isPastStream: false });
    this.asked.length = 0;
    this.withheld.length = 0;
    this.#resetMs = Date.now();
  }

  /** A heartbeat, as a real node sends each second. */
  beat(): void {
    // A cluster whose start failed goes without stopping its nodes.
    if (this.#connection?.isClosed() !== false) return;
    const body = {
      version: 1,
      node: this.name,
      boot: "b".repeat(22),
      beat: ++this.#beat,
      queued: 0,
      activeKeys: 1,
      software: softwareVersion,
      time: now(),
    };
    const subject = formatSubject({ kind: "beat", node: this.name });
    const message = signMessage(this.#cluster.key(this.name), "", subject, body);
    this.#connection.publish(message.subject, message.payload, {
      headers: messageHeaders(message),
    });
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#stop.abort();
    void this.#follower.close();
    this.publisher.close();
  }

  #take(message: StoredMessage): void {
    if (this.#seen.has(message.hash) || Date.parse(message.time) < this.#resetMs) return;
    this.#seen.add(message.hash);
    const request = readRequest(message);
    if (!request.parties.includes(this.party)) return;
    this.asked.push(request);
    this.#answer(request, message).catch(() => undefined);
  }

  async #answer(request: SignRequest, asked: StoredMessage): Promise<void> {
    const [{ behaviour }, { hash, seq: reqSeq }] = [this, asked];
    if (behaviour === "silent") return;
    if (typeof behaviour === "object" && "delayMs" in behaviour) {
      await new Promise((resolve) => setTimeout(resolve, behaviour.delayMs));
    }
    if (typeof behaviour === "object" && "heldUntil" in behaviour) await behaviour.heldUntil;
    const { client, session, rid, key } = request;
    const common = {
      ...head,
      n: this.#chain.n + 1,
      prev: this.#chain.prev,
      node: this.name,
      party: this.party,
      client,
      session,
      rid,
      key,
      request: hash,
      reqSeq,
      time: now(),
    };
    let body: object;
    if (typeof behaviour === "object" && "refuse" in behaviour) {
      body = { ...common, kind: "refusal", code: behaviour.refuse, reason: "the test says no" };
    } else {
      const shares = sharesOf(this.party, request, this.#signers.get(key));
      const isLie = typeof behaviour === "object" && "lie" in behaviour;
      const isProven = request.kind === "explain" || this.proves;
      body = {
        ...common,
        kind: request.kind === "explain" ? "explanation" : "shares",
        shares: isLie ? behaviour.lie(shares, request) : shares,
        ...(isProven ? { proofs: proofsOf(this.party, request, this.#signers.get(key)) } : {}),
      };
    }
    if (typeof behaviour === "object" && "forge" in behaviour) {
      body = behaviour.forge(body, request);
    }
    const subject = answerSubject(asked.subject, this.name);
    const message = signMessage(this.#cluster.key(this.name), streamNames.shares, subject, body);
    this.#chain = { n: common.n, prev: message.hash };
    const isWithheld = this.isPastStream === "alternately" ? common.n % 2 === 0 : this.isPastStream;
    if (!isWithheld) await this.publisher.publish(message);
    else {
      const h = messageHeaders(message);
      h.set("Nats-Expected-Last-Sequence", "4000000000");
      this.#connection?.publish(subject, message.payload, { headers: h });
      this.withheld.push(message);
    }
  }

  async #onKey(type: string, record: KeyRecord): Promise<void> {
    if (this.dealing === "silent") return;
    if (type === "proposed") {
      if (this.dealing === "reject") {
        const why = { code: "ERR_INTERNAL", reason: "no room" };
        await this.#say(record.keyId, record.dealing.hash, "rejected", why);
        return;
      }
      await this.#sayReady(record.keyId, record.dealing.hash);
    }
    if (type === "destroyed" || type === "abandoned") {
      await this.#say(record.keyId, record.dealing.hash, "erased");
    }
  }

  async #sayReady(key: string, hash: string): Promise<void> {
    const sealing = await createRecipientKey();
    this.#sealing.set(sealing.publicKey, sealing);
    const sealingKey = this.dealing === "useless-key" ? "A".repeat(43) : sealing.publicKey;
    await this.#say(key, hash, "ready", { sealingKey });
  }

  async #open(sealed: ReturnType<typeof readEncryptedShare>): Promise<void> {
    const bytes = await this.#sealing.get(sealed.sealingKey)?.open(sealed);
    const record = this.#lives.get(sealed.key);
    if (bytes === undefined || record === undefined) return;
    const group = rsaKeyOf(thresholdKeyOf(record.proposal));
    const share = parseKeyShare(bytes, group);
    expect(share.index).to.equal(this.party);
    this.#signers.set(sealed.key, { group, signer: new ShareSigner(group, share) });
    await this.#say(sealed.key, sealed.proposal, "accepted");
    if (this.dealing === "repeat-ready") await this.#sayReady(sealed.key, sealed.proposal);
  }

  async #say(key: string, hash: string, type: string, more: object = {}): Promise<void> {
    const { name: node, party } = this;
    const body = {
      version: 1,
      type,
      key,
      node,
      party,
      proposal: hash,
      ...more,
      time: now(),
      ...chain,
    };
    const subject = formatSubject({ kind: "key", key });
    const message = signMessage(this.#cluster.key(node), streamNames.keys, subject, body);
    await this.publisher.publish(message).catch(() => undefined);
  }
}

function testSigner(party: number): KnownKey {
  const share = dealt.shares[party - 1];
  if (share === undefined) throw new RangeError(`no party ${party}`);
  return { group: dealt.group, signer: new ShareSigner(dealt.group, share) };
}

/** The right shares of a party. */
export function sharesOf(party: number, request: SignRequest, known?: KnownKey): string[] {
  const { group, signer } = known ?? testSigner(party);
  const { encoding, hash, inputs, salts } = request;
  return inputs.map((input, index) => {
    const salt = salts?.[index];
    const encoded = encodeMessage(group, {
      encoding: encoding as "pkcs1v15",
      ...(hash === undefined ? {} : { hash: hash as "sha256" }),
      data: fromHex(input, "input"),
      ...(salt === undefined ? {} : { salt: fromHex(salt, "salt") }),
    });
    return toBase64url(signer.sign(encoded));
  });
}

/** The right share proofs of a party. */
export function proofsOf(party: number, request: SignRequest, known?: KnownKey): string[] {
  const { group, signer } = known ?? testSigner(party);
  const context = { keyId: request.key, epoch: request.epoch };
  return request.inputs.map((input) => {
    const data = fromHex(input, "input");
    const encoded = encodeMessage(group, { encoding: "pkcs1v15", hash: "sha256", data });
    return toBase64url(signer.prove(encoded, context));
  });
}

/** Changes the last bit of each share. */
export const spoil = (shares: readonly string[]): string[] =>
  shares.map((text) => {
    const bytes = fromBase64url(text, "share");
    bytes[bytes.length - 1] = (bytes.at(-1) ?? 0) ^ 1;
    return toBase64url(bytes);
  });

/** The public record of the test key, as a dealer proposes it. */
export function proposal(
  key: string,
  client: string,
  token: string,
  minimum = 5,
  proofs = "on-failure",
  encodings: readonly string[] = ["pkcs1v15", "pss"],
): object {
  return {
    ...head,
    type: "proposed",
    key,
    client,
    token,
    label: "test",
    id: "01",
    algorithm: "rsa",
    scheme: "shoup",
    ...numbersOf(dealt),
    threshold: dealt.group.threshold,
    parties: ["n1", "n2", "n3", "n4", "n5"],
    minimum,
    encodings,
    hashes: ["sha256"],
    maxInputs: 64,
    proofs,
    time: now(),
  };
}

/** Puts an active key on record as if it had been dealt; returns its id. */
export async function activeKey(
  cluster: TestCluster,
  proofs?: string,
  encodings?: readonly string[],
  limits: object = {},
): Promise<string> {
  const connection = await cluster.connect("alice");
  const publisher = new Publisher(connection, new StreamReader(connection), "alice");
  const key = randomBytes(16).toString("hex");
  const subject = formatSubject({ kind: "key", key });
  const say = async (who: string, body: object): Promise<string> => {
    const message = signMessage(cluster.key(who), streamNames.keys, subject, body);
    await publisher.publish(message);
    return message.hash;
  };
  const hash = await say("alice", {
    ...proposal(key, "alice", "zones", 5, proofs, encodings),
    ...limits,
  });
  const common = { version: 1, key, proposal: hash, time: now() };
  const accepted = [1, 2, 3, 4, 5];
  for (const party of accepted) {
    const node = `n${party}`;
    await say(node, { ...common, type: "accepted", node, party, ...chain });
  }
  const session = "s".repeat(22);
  const more = { client: "alice", accepted, session, rid: session };
  await say("alice", { ...common, type: "activated", ...more });
  publisher.close();
  return key;
}

/** The operator clears every node, so that no client avoids one for what it did in an earlier test. */
export async function clearNodes(cluster: TestCluster): Promise<void> {
  const connection = await cluster.connect("op");
  const publisher = new Publisher(connection, new StreamReader(connection), "op");
  const cleared = cluster.cluster.nodes.map(({ name: node }) => {
    const subject = formatSubject({ kind: "clear", operator: "op", node });
    const event = { version: 1, type: "node-cleared", operator: "op", node, time: now() };
    return publisher.publish(signMessage(cluster.key("op"), streamNames.audit, subject, event));
  });
  await Promise.all(cleared);
  publisher.close();
  await connection.close();
}

/** Holds back the nodes' answers until the returned function is called. */
export function holdAnswers(nodes: readonly ScriptedNode[]): () => void {
  let release = (): void => undefined;
  const heldUntil = new Promise<void>((resolve) => (release = resolve));
  for (const node of nodes) node.behaviour = { heldUntil };
  return release;
}
