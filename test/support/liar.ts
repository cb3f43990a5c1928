/**
 * @module A node gone bad: it has n2's identity, login and key share, reads n2's consumer, beats, keeps
 * n2's chain, and answers as a test tells it to.
 */
import { join } from "node:path";
import type { NatsConnection } from "nats";
import type { KeyInfo } from "../../src/client/index.js";
import { readCluster, type Cluster } from "../../src/identity/cluster.js";
import { fromHex, toBase64url } from "../../src/base/util/encoding.js";
import { readIdentityFile } from "../../src/identity/identity-file.js";
import type { IdentityKey } from "../../src/identity/identity-key.js";
import { silentLogger } from "../../src/base/log.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import { HeartbeatSender } from "../../src/node/monitoring/heartbeats.js";
import {
  encodeMessage,
  parseKeyShare,
  rsaKeyOf,
  ShareSigner,
  type Encoding,
  type GroupKey,
  type Hash,
} from "../../src/scheme/index.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import {
  assembleMessage,
  signMessage,
  type SignedMessage,
  type StoredMessage,
} from "../../src/streams/wire/envelope.js";
import type { KeyProposed } from "../../src/streams/wire/key-attributes.js";
import { readRequest } from "../../src/streams/wire/open.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import type { ShareMessage } from "../../src/streams/wire/shares.js";
import { answerSubject, formatSubject, streamNames } from "../../src/streams/wire/subjects.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";
import { thresholdKeyOf } from "../../src/keys/threshold-key.js";
import { onRequestTo } from "./requests-to.js";
import type { TestCluster } from "./dev-cluster.js";
import { bodyOf, readHistory } from "./history.js";

const name = "n2";
const party = 2;

/** A share message's body, as it is before it is signed. */
export type AnswerBody = Pick<ShareMessage, keyof ShareMessage>;

/** What the liar does with a request that names it. */
export type Lie = (liar: Liar, request: SignRequest, honest: AnswerBody) => void;

export class Liar {
  lie: Lie = (liar, _, honest) => liar.say(honest);
  /** Requests that were answered with the lie. */
  answered = 0;
  /** Its first honest answer. */
  first: SignedMessage | undefined;
  /** Hashes of what it stored under its own signature. */
  readonly said: string[] = [];
  readonly group: GroupKey;
  readonly #connection: NatsConnection;
  readonly #identity: IdentityKey;
  readonly #publisher: Publisher;
  readonly #signer: ShareSigner;
  /** Its key asks for share proofs always. */
  readonly #isProving: boolean;
  readonly #stop = new AbortController();
  /** Subjects of the requests that have named it, by their ids. */
  readonly #asked = new Map<string, string>();
  #chain: { n: number; prev: string };

  private constructor(
    connection: NatsConnection,
    identity: IdentityKey,
    group: GroupKey,
    signer: ShareSigner,
    isProving: boolean,
    chain: { n: number; prev: string },
  ) {
    this.#connection = connection;
    this.#identity = identity;
    this.#publisher = new Publisher(connection, new StreamReader(connection), name);
    this.group = group;
    this.#signer = signer;
    this.#isProving = isProving;
    this.#chain = chain;
  }

  /** Takes the place of n2, which must not run. */
  static async start(cluster: TestCluster, key: Pick<KeyInfo, "keyId">): Promise<Liar> {
    const at = join(cluster.dir, "nodes", name);
    const members = await readCluster(join(at, "cluster.toml"));
    const { servers } = members;
    const identity = (await readIdentityFile(join(at, "identity.json"))).openUnprotected();
    const history = await readHistory(cluster);
    const proposed = history.find(
      (one) => one.stream === "THSM_KEY" && bodyOf(one)["key"] === key.keyId,
    );
    if (proposed === undefined) throw new Error("no proposal");
    const group = rsaKeyOf(thresholdKeyOf(bodyOf(proposed) as unknown as KeyProposed));
    const store = await KeyStore.open(join(at, "data"));
    const binding = { key: key.keyId, epoch: 0, party, proposal: proposed.hash };
    const share = parseKeyShare(await store.load(binding), group);
    const loginFile = join(at, "login.nk");
    const options = { servers, name, loginFile, log: silentLogger, timeoutMs: 30_000 };
    const connection = await connectNats(options);
    const chain = { n: 0, prev: "0".repeat(64) };
    for (const message of history) {
      const { node, n } = bodyOf(message);
      if (node !== name || typeof n !== "number" || n <= chain.n) continue;
      Object.assign(chain, { n, prev: message.hash });
    }
    const signer = new ShareSigner(group, share);
    const isProving = bodyOf(proposed)["proofs"] === "always";
    const liar = new Liar(connection, identity, group, signer, isProving, chain);
    liar.#run(members);
    return liar;
  }

  /** Signs with n2's identity, as the next of its chain, and stores. */
  say(body: Omit<AnswerBody, "n" | "prev">, headers: Readonly<Record<string, string>> = {}): void {
    const chained = { ...body, n: this.#chain.n + 1, prev: this.#chain.prev };
    const message = this.sign(body, chained);
    if (Object.keys(headers).length === 0) this.#chain = { n: chained.n, prev: message.hash };
    this.put(message, headers);
  }

  /** A message of n2's on the subject of an answer to `to`. */
  sign(to: Pick<AnswerBody, "client" | "session" | "rid">, body: object): SignedMessage {
    const { client, session, rid } = to;
    const asked = this.#asked.get(rid) ?? formatSubject({ kind: "request", client, session, rid });
    return signMessage(this.#identity, streamNames.shares, answerSubject(asked, name), body);
  }

  put(message: SignedMessage, headers: Readonly<Record<string, string>> = {}): void {
    this.said.push(message.hash);
    const h = messageHeaders(message);
    for (const [header, value] of Object.entries(headers)) h.set(header, value);
    const { subject, payload } = message;
    this.#connection.publish(subject, payload, { headers: h, reply: "_INBOX_n2.none" });
  }

  async close(): Promise<void> {
    this.#stop.abort();
    this.#publisher.close();
    await this.#connection.close();
  }

  #run(members: Cluster): void {
    const boot = toBase64url(Buffer.alloc(16, 7));
    const [key, connection] = [this.#identity, this.#connection];
    const pulse = new HeartbeatSender({ node: name, boot, key, connection, now: Date.now });
    const beat = (): void => {
      pulse.beat({ queued: 0, activeKeys: 1 });
    };
    const timer = setInterval(beat, 500);
    this.#stop.signal.addEventListener("abort", () => clearInterval(timer));
    beat();
    const receiver = { cluster: members, connection, node: name, signal: this.#stop.signal };
    onRequestTo(receiver, (message) => this.#answer(message));
  }

  #answer(message: StoredMessage): void {
    let request: SignRequest;
    try {
      request = readRequest(message);
    } catch {
      return;
    }
    if (!request.parties.includes(party)) return;
    const { client, session, rid, key, epoch } = request;
    this.#asked.set(rid, message.subject);
    const encoded = request.inputs.map((input, i) =>
      this.#encode(request, input, request.salts?.[i]),
    );
    const shares = encoded.map((one) => toBase64url(this.#signer.sign(one)));
    const isExplained = request.kind === "explain";
    const terms = { keyId: key, epoch };
    const proofs =
      isExplained || this.#isProving
        ? encoded.map((one) => toBase64url(this.#signer.prove(one, terms)))
        : undefined;
    const bound = { request: message.hash, reqSeq: message.seq };
    const head = { version: 1, node: name, party, client, session, rid } as const;
    const kind = isExplained ? "explanation" : "shares";
    const time = new Date().toISOString();
    const given = { shares, ...(proofs === undefined ? {} : { proofs }) };
    const honest = { ...head, kind, key, epoch, ...given, ...bound, time, n: 0, prev: "" } as const;
    this.first ??= this.sign(request, honest);
    this.answered++;
    this.lie(this, request, honest);
  }

  #encode({ encoding, hash }: SignRequest, input: string, salt?: string): Uint8Array {
    return encodeMessage(this.group, {
      encoding: encoding as Encoding,
      hash: hash as Hash,
      data: fromHex(input, "input"),
      ...(salt === undefined ? {} : { salt: fromHex(salt, "salt") }),
    });
  }
}

/** The same message with other bytes, and the signature of the right ones. */
export function alter(
  message: SignedMessage,
  payload: Uint8Array,
  subject?: string,
): SignedMessage {
  return assembleMessage(
    streamNames.shares,
    subject ?? message.subject,
    payload,
    message.signature,
  );
}
