/**
 * @module Five nodes and a client in one process, for a virtual clock. Signing runs, node health, rounds and signers are
 * the product's. The bus is simulated, and a hostile node chooses its words, its answer and their timing.
 */
import { createHash, randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import type { Msg, MsgHdrs, NatsConnection } from "nats";
import type { Charge } from "../../src/client/blame/blame-book.js";
import { chooseParties } from "../../src/client/signing/attempt-strategies.js";
import type { Answer } from "../../src/client/signing/collector.js";
import { NodeHealth } from "../../src/client/signing/node-health.js";
import { SigningRun, type RunContext } from "../../src/client/signing/signing-run.js";
import type { Work } from "../../src/client/signing/work.js";
import { within } from "../../src/client/deadline.js";
import { HsmError, RoundError } from "../../src/base/errors.js";
import { Cluster } from "../../src/identity/cluster.js";
import { fromBase64url, toBase64url, toHex } from "../../src/base/util/encoding.js";
import { IdentityKey } from "../../src/identity/identity-key.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { silentLogger } from "../../src/base/log.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { requireTimely } from "../../src/node/signing/policy.js";
import { Rounds } from "../../src/node/signing/rounds.js";
import { openKey, type Dealt, type Signer, type ThresholdKey } from "../../src/scheme/index.js";
import type { SignedMessage } from "../../src/streams/wire/envelope.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import {
  readRoundMessage,
  formatReceipt,
  signRoundMessage,
} from "../../src/streams/wire/rounds.js";
import type { ShareMessage } from "../../src/streams/wire/shares.js";
import { messageHeaders, signatureOf } from "../../src/streams/connection/headers.js";

export const nodeNames: readonly string[] = ["n1", "n2", "n3", "n4", "n5"];
export const keyId: string = "c".repeat(32);

export function identityOf(name: string): IdentityKey {
  const key = identities.get(name) ?? new IdentityKey(createHash("sha256").update(name).digest());
  identities.set(name, key);
  return key;
}
const identities = new Map<string, IdentityKey>();

const memberOf = (name: string, i: number): object => ({
  name,
  identity: identityOf(name).publicKey.text,
  login: `UA${String.fromCharCode(66 + i)}`.padEnd(56, "A"),
});
export const fiveNodes: Cluster = new Cluster(
  {
    version: 1,
    name: "test",
    servers: ["nats://127.0.0.1:4222"],
    node: nodeNames.map(memberOf),
    client: [memberOf("alice", nodeNames.length)],
    token: [{ name: "zones", clients: ["alice"] }],
  },
  "/",
);

/** An answer as plain data. */
export type Body = Pick<ShareMessage, keyof ShareMessage>;

/** What a hostile node does with one request. */
export interface Plan {
  /** When a peer gets its words; Infinity for never. */
  readonly wordsAfterMs?: (peer: string) => number;
  /** What a peer gets in place of its words. */
  readonly words?: (peer: string, honest: readonly string[]) => readonly string[];
  /** When it answers, counted from the request. It sends the honest answer as soon as it has one, if this is absent. */
  readonly answerAfterMs?: number;
  /** What it sends in place of the honest answer. */
  readonly answers?: (honest: Body) => readonly Body[];
}

export type Hostility = (node: string, request: SignRequest) => Plan;

export interface Signed {
  readonly requests: readonly SignRequest[];
  readonly run: SigningRun;
}

type Content = Pick<ShareMessage, "kind" | "shares" | "heard" | "code" | "missing">;

const latencyMs = 5;
const unacknowledged = (): HsmError => new HsmError("ERR_BROKER_UNREACHABLE", "no acknowledgement");

export class SimulatedNodes {
  readonly hostile: Map<string, Hostility> = new Map();
  readonly charges: Charge[] = [];
  readonly health: NodeHealth;
  /** Until then no request is stored or reaches a node. */
  outageUntilMs = 0;
  /** If set, the time that the stream takes to acknowledge a request. The wait ends at the deadline. */
  acknowledgementMs: ((request: SignRequest) => number) | undefined;
  readonly #key: ThresholdKey;
  readonly #signers: readonly Signer[];
  readonly #rounds = new Map<string, Rounds>();
  readonly #inboxes = new Map<string, (error: null, received: Msg) => void>();
  readonly #waiters = new Map<string, (answer: Answer) => void>();
  /** By `node request`. */
  readonly #plans = new Map<string, Plan>();

  static async create(dealt: Dealt): Promise<SimulatedNodes> {
    const key = openKey(dealt.record);
    const signers = nodeNames.map(async (_, i) => await key.signer(dealt.secretOf(i + 1)));
    return new SimulatedNodes(key, await Promise.all(signers));
  }

  private constructor(key: ThresholdKey, signers: readonly Signer[]) {
    this.#key = key;
    this.#signers = signers;
    const noBeats = { subscribe: () => ({ unsubscribe() {} }) } as unknown as NatsConnection;
    this.health = new NodeHealth(fiveNodes, noBeats);
    for (const node of nodeNames) {
      const connection = {
        subscribe: (_: string, { callback }: { callback: (error: null, one: Msg) => void }) =>
          this.#inboxes.set(node, callback),
        publish: (subject: string, data: Uint8Array, { headers }: { headers: MsgHdrs }) =>
          this.#carryWords(node, { subject, data, headers } as Msg),
      } as unknown as NatsConnection;
      const [boot, ignored] = ["b".repeat(22), new IgnoredMessages(silentLogger)];
      const options = { node, boot, key: identityOf(node), cluster: fiveNodes, ignored };
      this.#rounds.set(node, new Rounds({ ...options, connection }));
    }
  }

  /** Rejects if the run fails or its signature is invalid. */
  async sign(timeoutMs = 25_000, data: Uint8Array = randomBytes(32)): Promise<Signed> {
    const key = this.#key;
    const encoding = { ed25519: "eddsa", p256: "ecdsa" }[key.algorithm] ?? "pkcs1v15-opaque";
    const encoded = key.encode({ encoding, data });
    const dealing = { epoch: 0, proposal: { type: "proposed" }, parties: nodeNames };
    const record = {
      keyId,
      state: "active",
      proposal: { algorithm: key.algorithm, scheme: key.scheme },
      dealing: { ...dealing, kind: "proposed", holders: [1, 2, 3, 4, 5] },
    } as unknown as KeyRecord;
    const work: Work = {
      kind: "sign",
      record,
      key,
      encoding,
      inputs: [{ data, encoded }],
      deadlineMs: Date.now() + timeoutMs,
    };
    const requests: SignRequest[] = [];
    const bus = {
      cluster: fiveNodes,
      health: this.health,
      log: silentLogger,
      book: { isCulprit: () => false, charge: (one: Charge) => this.charges.push(one) },
      collector: {
        expect: ({ hash }: SignedMessage, _: string, waiter: (answer: Answer) => void) =>
          this.#waiters.set(hash, waiter),
        forget: ({ hash }: SignedMessage) => this.#waiters.delete(hash),
        fetch: () => Promise.resolve(),
      },
    };
    const publish = (fields: SignRequest): object => {
      requests.push(fields);
      const message = { hash: toHex(randomBytes(32)) };
      for (const party of fields.parties) void this.#serve(party, fields, message.hash, encoded);
      if (this.acknowledgementMs !== undefined) {
        const limits = { deadlineMs: work.deadlineMs, late: unacknowledged };
        return { fields, message, stored: within(delay(this.acknowledgementMs(fields)), limits) };
      }
      const outageMs = this.outageUntilMs - Date.now();
      return { fields, message, stored: outageMs > 0 ? delay(outageMs) : Promise.resolve() };
    };
    const context = {
      bus,
      session: "s".repeat(22),
      signal: new AbortController().signal,
      auditTrail: { request: (parts: SignRequest[]) => parts.map(publish) },
    } as unknown as RunContext;
    const run = new SigningRun(work, context);
    const first = run.draftRequest(chooseParties(run.attempts, []));
    const outcome = await run.combine(context.auditTrail.request([first], work.deadlineMs));
    const [signature = new Uint8Array()] = outcome.signatures;
    if (!key.verify(encoded, signature)) throw new Error("the signature is invalid");
    return { requests, run };
  }

  async #serve(
    party: number,
    request: SignRequest,
    hash: string,
    input: Uint8Array,
  ): Promise<void> {
    const node = `n${party}`;
    const plan = this.hostile.get(node)?.(node, request) ?? {};
    this.#plans.set(`${node} ${hash}`, plan);
    await delay(Math.max(latencyMs, this.outageUntilMs - Date.now()));
    let content: Content = { kind: "refusal", code: "ERR_ROUND_FAILED" };
    const computed = this.#compute(party, request, hash, input).then((one) => (content = one));
    await (plan.answerAfterMs === undefined ? computed : delay(plan.answerAfterMs));
    const head = { node, party, rid: request.rid, key: keyId, epoch: 0, request: hash };
    const honest = {
      ...head,
      time: new Date(Date.now()).toISOString(),
      ...content,
    } as ShareMessage;
    for (const body of plan.answers?.(honest) ?? [honest]) {
      await delay(latencyMs);
      const message = { hash: toHex(randomBytes(32)) } as SignedMessage;
      this.#waiters.get(hash)?.({ body, hash: message.hash, message });
    }
  }

  async #compute(
    party: number,
    request: SignRequest,
    hash: string,
    input: Uint8Array,
  ): Promise<Content> {
    const [signer, rounds] = [this.#signers[party - 1], this.#rounds.get(`n${party}`)];
    if (signer === undefined || rounds === undefined) throw new RangeError(`no party ${party}`);
    const { parties, expires } = request;
    const attempt = { request: hash, parties };
    try {
      const now = Date.now();
      requireTimely(request, { now, storedAt: now, maxRequestLifetimeMs: 120_000 });
      const [opening] = signer.open?.([input], attempt, 0) ?? [];
      if (opening === undefined) {
        return { kind: "shares", shares: signer.sign([input], attempt, [], 0).map(toBase64url) };
      }
      const said = await rounds.exchange({
        request: hash,
        nodes: new Map(parties.map((one) => [one, `n${one}`])),
        words: [opening.word],
        enough: this.#key.anyQuorum ? this.#key.threshold : parties.length,
        leftMs: Date.parse(expires) - now,
      });
      const words = said.map((one) => fromBase64url(one?.body.words[0] ?? "", "word"));
      const shares = signer.sign([input], attempt, [{ secret: opening.secret, words }], 0);
      const heard = said.flatMap((one) => (one === undefined ? [] : [formatReceipt(one)]));
      return { kind: "shares", shares: shares.map(toBase64url), heard };
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
      const missing = error instanceof RoundError ? [...error.parties] : [];
      return { kind: "refusal", code: error.code, missing };
    }
  }

  /** A hostile node passes on no words of others. */
  #carryWords(from: string, sent: Msg): void {
    const to = sent.subject.split(".")[4] ?? "";
    let [received, afterMs] = [sent, latencyMs];
    if (this.hostile.has(from)) {
      const { body } = readRoundMessage(sent.data, signatureOf(sent.headers));
      if (body.node !== from) return;
      const plan = this.#plans.get(`${from} ${body.request}`);
      afterMs += plan?.wordsAfterMs?.(to) ?? 0;
      const words = [...(plan?.words?.(to, body.words) ?? body.words)];
      const { message } = signRoundMessage(identityOf(from), {
        node: from,
        boot: body.boot,
        request: body.request,
        words,
      });
      const headers = messageHeaders(message);
      received = { subject: sent.subject, data: message.payload, headers } as Msg;
    }
    if (afterMs < Infinity) setTimeout(() => this.#inboxes.get(to)?.(null, received), afterMs);
  }
}
