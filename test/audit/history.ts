/**
 * @module A genuine history for tests: real identities, real keys, real shares and chains, written the
 * way that clients and nodes write it. Deterministic up to the dealt key's primes, which are fixed.
 */
import { createHash } from "node:crypto";
import { Cluster } from "../../src/identity/cluster.js";
import { IdentityKey } from "../../src/identity/identity-key.js";
import { toBase64url, toHex } from "../../src/base/util/encoding.js";
import { isDealing } from "../../src/keys/dealing.js";
import { testDigest } from "../../src/keys/policy.js";
import {
  combine,
  encodeMessage,
  parseKeyShare,
  parseSignatureShare,
  serializeKeyShare,
  ShareSigner,
} from "../../src/scheme/index.js";
import { contribute, refreshedGroup, renewedShare } from "../../src/scheme/rsa/refresh.js";
import { chainStart, signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import type { ShareMessage } from "../../src/streams/wire/shares.js";
import {
  formatSubject,
  type StreamName,
  type Subject,
  type KeptStream,
} from "../../src/streams/wire/subjects.js";
import { fixedRandom, numbersOf, testKey, type TestKey } from "../support/keys.js";

/** A message as a stream holds it, for tests to spoil. */
export interface Stored {
  seq: number;
  time: string;
  subject: string;
  payload: Uint8Array;
  signature: string;
}

export type Streams = Record<KeptStream, Stored[]>;

export interface Session {
  readonly client: string;
  readonly id: string;
  readonly token: string;
  requests: number;
}

/** A request together with where it is stored. */
export interface Asked {
  /** Where it is, if not on a subject of its own. */
  readonly seat?: number | undefined;
  readonly body: SignRequest;
  readonly seq: number;
  readonly hash: string;
}

export interface HistoryOptions {
  readonly modulusBits?: number;
  readonly parties?: number;
  readonly threshold?: number;
}

const start = Date.parse("2026-03-01T12:00:00.000Z");

/** Writes a history step by step; every step may be overridden to be wrong. */
export class HistoryBuilder {
  readonly streams: Streams = { THSM_KEY: [], THSM_REQ: [], THSM_SHARE: [], THSM_AUDIT: [] };
  readonly cluster: Cluster;
  readonly nodes: readonly string[];
  /** The key that the next messages are about. */
  key = "0123456789abcdef0123456789abcdef";
  readonly #identities = new Map<string, IdentityKey>();
  #dealt: TestKey;
  #signers: readonly ShareSigner[];
  #epoch = 0;
  #isRefreshed = false;
  readonly #chains = new Map<string, { n: number; prev: string }>();
  readonly #ends: Record<KeptStream, number> = {
    THSM_KEY: 0,
    THSM_REQ: 0,
    THSM_SHARE: 0,
    THSM_AUDIT: 0,
  };
  #ids = 0;
  #now = start;
  #proposal = "";

  constructor({ modulusBits = 1024, parties = 3, threshold = 2 }: HistoryOptions = {}) {
    this.nodes = ["ada", "bob", "cyd", "dan", "eve", "fay"].slice(0, parties);
    this.cluster = new Cluster(this.clusterFile(), "/");
    this.#dealt = testKey(modulusBits, parties, threshold);
    this.#signers = this.#dealt.shares.map((share) => new ShareSigner(this.#dealt.group, share));
  }

  /** A clock that moves on with every message. */
  time(aheadMs = 0): string {
    return new Date(this.#now + aheadMs).toISOString();
  }

  /** Nothing happens for a while. */
  pause(ms: number): void {
    this.#now += ms;
  }

  id(): string {
    return createHash("sha256")
      .update(`id ${++this.#ids}`)
      .digest()
      .subarray(0, 16)
      .toString("base64url");
  }

  digest(text: string): string {
    return createHash("sha256").update(text).digest("hex");
  }

  /** Signs and stores. */
  store(
    author: string,
    stream: KeptStream,
    subject: Subject,
    body: object,
  ): SignedMessage & { seq: number } {
    const message = this.sign(author, stream, subject, body);
    return { ...message, seq: this.put(stream, message) };
  }

  sign(author: string, stream: StreamName, subject: Subject, body: object): SignedMessage {
    return signMessage(this.identity(author), stream, formatSubject(subject), body);
  }

  put(stream: KeptStream, { subject, payload, signature }: SignedMessage): number {
    this.#now += 10;
    const seq = ++this.#ends[stream];
    this.keep(stream, { seq, time: this.time(), subject, payload, signature });
    return seq;
  }

  keep(stream: KeptStream, stored: Stored): void {
    this.streams[stream].push(stored);
  }

  /** Stores a node's message with its place in the chain. */
  storeChained(node: string, stream: KeptStream, subject: Subject, body: object): SignedMessage {
    return this.#chained(node, node, stream, subject, body);
  }

  #chained(
    chain: string,
    author: string,
    stream: KeptStream,
    subject: Subject,
    body: object,
  ): SignedMessage {
    const { n, prev } = this.#chains.get(chain) ?? { n: 0, prev: chainStart };
    const message = this.store(author, stream, subject, { n: n + 1, prev, ...body });
    this.#chains.set(chain, { n: n + 1, prev: message.hash });
    return message;
  }

  nodeStarted(node: string): void {
    const body = { version: 1, type: "node-started", node, boot: this.id(), time: this.time() };
    this.storeChained(node, "THSM_AUDIT", { kind: "node-audit", node }, body);
  }

  propose(overrides: object = {}): void {
    this.#proposal = this.clientKeyEvent("proposed", { ...this.#record(), ...overrides }).hash;
  }

  /** Publishes and activates a dealing that claims the next epoch for other nodes, without any request. */
  claimNextEpoch(parties: readonly string[]): void {
    const claim = { ...this.#record(), epoch: this.#epoch + 1, parties };
    const { hash } = this.clientKeyEvent("redealt", { ...claim, redeal: this.digest("none") });
    this.clientKeyEvent("redealt-activated", {
      proposal: hash,
      session: this.id(),
      rid: this.id(),
    });
  }

  /** The public record of the key's newest dealing. */
  #record(): object {
    return {
      epoch: this.#epoch,
      token: "zones",
      label: "example.org ZSK",
      id: "01",
      algorithm: "rsa",
      scheme: "shoup",
      ...numbersOf(this.#dealt),
      threshold: this.#dealt.group.threshold,
      parties: this.nodes,
      minimum: this.#dealt.group.parties,
      encodings: ["pkcs1v15", "pss"],
      hashes: ["sha256"],
      maxInputs: 64,
      proofs: "on-failure",
    };
  }

  /**
   * Deals the key anew to the same nodes, of whom so many sign then. Everybody does what he should, but for what is left
   * out.
   */
  redeal(session: Session, threshold: number, ...leftOut: readonly string[]): void {
    const { key, nodes } = this;
    const [base, givers] = [this.#proposal, nodes.slice(0, this.#dealt.group.threshold)];
    const isSaid = (type: string): boolean => !leftOut.includes(type);
    const sealingKey = "A".repeat(43);
    const { hash: wish } = this.clientKeyEvent("redeal-proposed", {
      threshold,
      parties: nodes,
      identities: nodes.map((node) => this.identity(node).publicKey.text),
      reason: "another number of nodes",
      sealingKey,
      expires: this.time(60_000),
    });
    for (const type of ["redeal-approved", "redeal-released"].filter(isSaid)) {
      for (const node of threshold < givers.length ? nodes : givers) {
        const body = { version: 1, type, key, node, proposal: wish, time: this.time() };
        this.storeChained(node, "THSM_KEY", { kind: "key", key }, body);
      }
    }
    this.#dealt = testKey(this.#dealt.group.modulusBits, nodes.length, threshold);
    this.#signers = this.#dealt.shares.map((share) => new ShareSigner(this.#dealt.group, share));
    this.#epoch += 1;
    this.#proposal = this.clientKeyEvent("redealt", { ...this.#record(), redeal: wish }).hash;
    this.#isRefreshed = false;
    for (const node of nodes) this.nodeKeyEvent(node, "redealt-ready", { sealingKey });
    for (const node of nodes) this.nodeKeyEvent(node, "redealt-accepted");
    const { rid } = this.#test(session).body;
    if (!isSaid("redealt-activated")) return;
    this.clientKeyEvent("redealt-activated", { session: session.id, rid });
    for (const node of nodes) this.nodeKeyEvent(node, "redealt-confirmed");
    for (const node of nodes) this.nodeKeyEvent(node, "redealt-erased", { proposal: base });
  }

  /** The nodes refresh their shares. `overrides`: of the next public record. */
  refresh(session: Session, overrides: object = {}): void {
    const { key, nodes } = this;
    const { group, shares } = this.#dealt;
    const base = this.#proposal;
    const dealers = shares.slice(0, group.threshold).map(({ index }) => index);
    const fields = { dealers, expires: this.time(60_000) };
    const { hash: wish } = this.clientKeyEvent("refresh-proposed", fields);
    const say = (node: string, type: string, more: object): void => {
      const body = { version: 1, type, key, node, proposal: wish, ...more, time: this.time() };
      this.storeChained(node, "THSM_KEY", { kind: "key", key }, body);
    };
    for (const node of nodes) say(node, "refresh-ready", { sealingKey: "B".repeat(42) + "A" });
    const parts = dealers.map((dealer) => contribute(group, fixedRandom(`${wish} ${dealer}`)));
    for (const [i, { commitments }] of parts.entries()) {
      say(nodes[i] ?? "", "refresh-dealt", { commitments: commitments.map(toBase64url) });
    }
    const next = refreshedGroup(
      group,
      parts.map(({ commitments }) => commitments),
    );
    const renewed = shares.map((share) => {
      const pieces = parts.map((part) => part.pieceOf(share.index));
      return parseKeyShare(renewedShare(group, serializeKeyShare(share, group), pieces), next);
    });
    this.#dealt = { ...this.#dealt, group: next, shares: renewed };
    this.#signers = renewed.map((share) => new ShareSigner(next, share));
    this.#epoch += 1;
    const record = { ...this.#record(), refresh: wish, ...overrides };
    this.#proposal = this.clientKeyEvent("refreshed", record).hash;
    this.#isRefreshed = true;
    for (const node of nodes) this.nodeKeyEvent(node, "refreshed-accepted");
    const { rid } = this.#test(session).body;
    this.clientKeyEvent("refreshed-activated", { session: session.id, rid });
    for (const node of nodes) this.nodeKeyEvent(node, "refreshed-confirmed");
    for (const node of nodes) this.nodeKeyEvent(node, "refreshed-erased", { proposal: base });
  }

  /** The test signature of the newest dealing. */
  #test(session: Session): Asked {
    const test = this.request(session, { kind: "test", inputs: [testDigest(this.#proposal)] });
    for (const party of test.body.parties) this.answer(party, test);
    return test;
  }

  clientKeyEvent(type: string, fields: object): SignedMessage {
    const { key } = this;
    const isRecord = isDealing({ type });
    const proposal = isRecord ? {} : { proposal: this.#proposal };
    const common = { version: 1, type, key, client: "knot", ...proposal, time: this.time() };
    const body = { ...common, ...fields };
    return this.store(body.client, "THSM_KEY", { kind: "key", key: body.key }, body);
  }

  nodeKeyEvent(node: string, type: string, fields: object = {}): void {
    const { key } = this;
    const party = this.nodes.indexOf(node) + 1;
    const proposal = this.#proposal;
    const body = { version: 1, type, key, node, party, proposal, ...fields, time: this.time() };
    this.storeChained(node, "THSM_KEY", { kind: "key", key }, body);
  }

  /** The whole way from proposal to activation, with its test signature. */
  makeKey(session: Session, overrides: object = {}): Asked {
    this.propose(overrides);
    for (const node of this.nodes) {
      this.nodeKeyEvent(node, "ready", { sealingKey: toBase64url(Buffer.alloc(32, 7)) });
    }
    for (const node of this.nodes) this.nodeKeyEvent(node, "accepted");
    const test = this.#test(session);
    this.clientKeyEvent("activated", {
      accepted: this.nodes.map((_, index) => index + 1),
      session: session.id,
      rid: test.body.rid,
    });
    return test;
  }

  openSession(client = "knot", token = "zones", application = "knotd 4711"): Session {
    const session: Session = { client, id: this.id(), token, requests: 0 };
    this.clientAudit(session, "session-opened", { token, application });
    return session;
  }

  closeSession(session: Session, fields: object = {}): void {
    this.clientAudit(session, "session-closed", { requests: session.requests, ...fields });
  }

  /** Stores a client's event with its place in the session's chain. */
  clientAudit({ client, id: session }: Session, type: string, fields: object): SignedMessage {
    const body = { version: 2, type, client, session, time: this.time(), ...fields };
    return this.#chained(
      session,
      client,
      "THSM_AUDIT",
      { kind: "client-audit", client, session },
      body,
    );
  }

  request(session: Session, fields: Partial<SignRequest> = {}, seat?: number): Asked {
    const body: SignRequest = {
      version: 1,
      kind: "sign",
      client: session.client,
      session: session.id,
      seq: ++session.requests,
      rid: this.id(),
      key: this.key,
      epoch: this.#epoch,
      ...(this.#isRefreshed ? { dealing: this.#proposal } : {}),
      algorithm: "rsa",
      scheme: "shoup",
      parties: this.#firstParties(),
      encoding: "pkcs1v15",
      hash: "sha256",
      inputs: [this.digest(`input ${this.#ids}`)],
      expires: this.time(60_000),
      attempt: 1,
      ...fields,
    };
    const subject = {
      kind: "request",
      client: body.client,
      session: body.session,
      ...(seat === undefined ? { rid: body.rid } : { seat }),
    } as const;
    const { seq, hash } = this.store(session.client, "THSM_REQ", subject, body);
    return { body, seq, hash, seat };
  }

  /** Somebody has a request stored once more. Returns where. */
  again({ seq }: Asked): number {
    const request = this.streams.THSM_REQ.find((one) => one.seq === seq);
    if (request === undefined) throw new RangeError(`no request ${seq}`);
    return this.put("THSM_REQ", { ...request, stream: "THSM_REQ", hash: "" });
  }

  /** A node's right answer, unless told otherwise. */
  answer(party: number, asked: Asked, fields: Partial<ShareMessage> = {}): SignedMessage {
    const node = this.nodes[party - 1] ?? "";
    const { client, session, rid, key, epoch } = asked.body;
    const body = {
      version: 1,
      kind: "shares",
      node,
      party,
      client,
      session,
      rid,
      key,
      epoch,
      ...(fields.kind === "refusal" ? {} : { shares: this.shares(party, asked.body) }),
      request: asked.hash,
      reqSeq: asked.seq,
      time: this.time(),
      ...fields,
    };
    const { seat } = asked;
    const spot = seat === undefined ? { rid: body.rid } : { seat };
    const subject = { kind: "share", node, client, session, ...spot } as const;
    return this.storeChained(node, "THSM_SHARE", subject, body);
  }

  shares(party: number, body: SignRequest): string[] {
    const signer = this.#signers[party - 1];
    if (signer === undefined) throw new RangeError(`no party ${party}`);
    return this.encoded(body).map((encoded) => toBase64url(signer.sign(encoded)));
  }

  proofs(party: number, body: SignRequest): string[] {
    const signer = this.#signers[party - 1];
    if (signer === undefined) throw new RangeError(`no party ${party}`);
    const context = { keyId: this.key, epoch: this.#epoch };
    return this.encoded(body).map((encoded) => toBase64url(signer.prove(encoded, context)));
  }

  encoded({ inputs, salts }: SignRequest): Uint8Array[] {
    return inputs.map((input, index) => {
      const data = Buffer.from(input, "hex");
      const salt = salts?.[index];
      return encodeMessage(
        this.#dealt.group,
        salt === undefined
          ? { encoding: "pkcs1v15", hash: "sha256", data }
          : { encoding: "pss", hash: "sha256", data, salt: Buffer.from(salt, "hex") },
      );
    });
  }

  /** The result that an honest client records. */
  result(asked: Asked, quorum: readonly number[], fields: object = {}): SignedMessage {
    const { client, session: id, rid, key, epoch } = asked.body;
    return this.clientAudit({ client, id, token: "", requests: 0 }, "result", {
      rid,
      key,
      epoch,
      quorum,
      signatures: this.signatures(asked.body, quorum),
      elapsedMs: 12,
      ...fields,
    });
  }

  signatures(body: SignRequest, quorum: readonly number[]): string[] {
    const { group } = this.#dealt;
    const answers = quorum.map((party) => this.shares(party, body));
    return this.encoded(body).map((encoded, input) => {
      const shares = answers.map((texts, index) =>
        parseSignatureShare(
          group,
          quorum[index] ?? 0,
          Buffer.from(texts[input] ?? "", "base64url"),
        ),
      );
      return toBase64url(combine(group, encoded, shares));
    });
  }

  /** A request that is answered by those asked, and closed by its result. */
  signed(session: Session, fields: Partial<SignRequest> = {}): Asked {
    const asked = this.request(session, fields);
    for (const party of asked.body.parties) this.answer(party, asked);
    this.result(asked, asked.body.parties);
    return asked;
  }

  identity(name: string): IdentityKey {
    let identity = this.#identities.get(name);
    if (identity === undefined) {
      identity = new IdentityKey(createHash("sha256").update(`seed of ${name}`).digest());
      this.#identities.set(name, identity);
    }
    return identity;
  }

  #firstParties(): number[] {
    return Array.from({ length: this.#dealt.group.threshold }, (_, index) => index + 1);
  }

  /** What cluster.toml says. */
  clusterFile(): ConstructorParameters<typeof Cluster>[0] {
    const member = (name: string) => ({
      name,
      identity: this.identity(name).publicKey.text,
      login: `U${toHex(Buffer.from(name))
        .toUpperCase()
        .replaceAll(/[0189]/g, "Z")
        .padEnd(55, "A")}`,
    });
    return {
      version: 1,
      name: "test",
      servers: ["nats://127.0.0.1"],
      node: this.nodes.map(member),
      client: ["knot", "bind"].map(member),
      operator: ["oda"].map(member),
      auditor: ["eva"].map(member),
      token: [
        { name: "zones", clients: ["knot"] },
        { name: "other", clients: ["bind"] },
      ],
    };
  }
}

/**
 * Everything that happens to honest members: a key is made, requests of one and of several inputs, PKCS #1
 * and PSS, a silent node and an escalation that it answers late, a refusal, a repeat, the key's end.
 */
export function honestHistory(options: HistoryOptions = {}): HistoryBuilder {
  const history = new HistoryBuilder(options);
  for (const node of history.nodes) history.nodeStarted(node);
  const session = history.openSession();
  history.makeKey(session);
  history.signed(session);
  history.signed(session, {
    parties: [2, 3],
    inputs: ["a", "b", "c"].map((text) => history.digest(text)),
  });
  history.signed(session, { encoding: "pss", salts: ["00112233"] });

  const slow = history.request(session);
  history.answer(1, slow);
  const { body } = slow;
  const again = history.request(session, {
    attempt: 2,
    of: body.rid,
    parties: [3],
    inputs: body.inputs,
  });
  history.answer(3, again);
  history.answer(2, slow);
  history.result(slow, [1, 3]);

  const refused = history.request(session, { hash: "sha1", inputs: ["00".repeat(20)] });
  for (const party of refused.body.parties) {
    const refusal = { code: "ERR_REFUSED_BY_POLICY", reason: "hash sha1 is not allowed" };
    history.answer(party, refused, { kind: "refusal", ...refusal });
  }
  const { rid, key } = refused.body;
  history.clientAudit(session, "failure", {
    rid,
    key,
    code: "ERR_REFUSED_BY_POLICY",
    reason: "no",
  });

  const explain = history.request(session, { kind: "explain", of: body.rid, inputs: body.inputs });
  for (const party of explain.body.parties) {
    const proofs = history.proofs(party, explain.body);
    history.answer(party, explain, { kind: "explanation", proofs });
  }
  history.closeSession(session);
  return history;
}

/** Refused dealings claim the epochs of a redeal and of a refresh, and one more. ada and bob sign in both epochs. */
export function historyWithClaimedEpochs(): HistoryBuilder {
  const history = new HistoryBuilder();
  const reversed = history.nodes.toReversed();
  const session = history.openSession();
  history.makeKey(session);
  history.claimNextEpoch(reversed);
  history.redeal(session, 2);
  history.signed(session);
  history.claimNextEpoch(reversed);
  history.refresh(session);
  history.signed(session);
  history.claimNextEpoch(reversed);
  history.closeSession(session);
  return history;
}
