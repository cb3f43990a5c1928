/**
 * @module n2 gone bad: it has the identity, login, share and chain of a node that was stopped, and does with words and
 * shares what a test says.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { NatsConnection } from "nats";
import { fromBase64url, fromHex, toBase64url } from "../../src/base/util/encoding.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import type { Signer, ThresholdKey } from "../../src/scheme/index.js";
import { signMessage, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { readRequest } from "../../src/streams/wire/open.js";
import {
  readRoundMessage,
  formatReceipt,
  signRoundMessage,
  type SignedRoundMessage,
} from "../../src/streams/wire/rounds.js";
import {
  answerSubject,
  formatSubject,
  streamNames,
  roundMessagesTo,
} from "../../src/streams/wire/subjects.js";
import { softwareVersion } from "../../src/base/package.js";
import { onRequestTo } from "../support/requests-to.js";
import type { Harness } from "../node/harness.js";
import { messageHeaders, signatureOf } from "../../src/streams/connection/headers.js";

const node = "n2";
const party = 2;

/** Each hook gives what is said in the place of the truth. */
export interface Lies {
  /** The words that others are told, and then those that its own shares rest on; undefined for silence. */
  readonly told?: (words: readonly Uint8Array[]) => readonly Uint8Array[] | undefined;
  /** What it says that another node has said. */
  readonly heard?: (words: readonly Uint8Array[]) => readonly Uint8Array[];
  readonly shares?: (shares: readonly Uint8Array[]) => readonly Uint8Array[];
  readonly boots?: readonly [string, string];
}

export class FrostLiar {
  lies: Lies = {};
  /** Requests that it has answered with shares. It sends none if it misses the other node's words. */
  answered = 0;
  #answering: Promise<unknown> = Promise.resolve();
  readonly #harness: Harness;
  readonly #connection: NatsConnection;
  readonly #signer: Signer;
  readonly #stop = new AbortController();
  readonly #words = new Map<string, SignedRoundMessage>();
  #chain: { n: number; prev: string };
  #beats = 0;

  private constructor(
    harness: Harness,
    connection: NatsConnection,
    signer: Signer,
    chain: { n: number; prev: string },
  ) {
    this.#harness = harness;
    this.#connection = connection;
    this.#signer = signer;
    this.#chain = chain;
  }

  static async start(harness: Harness, key: ThresholdKey, record: KeyRecord): Promise<FrostLiar> {
    const store = await KeyStore.open(harness.dataDir(node));
    const { epoch, hash: proposal } = record.dealing;
    const secret = await store.load({ key: record.keyId, epoch, party, proposal });
    const last = (await harness.chainOf(node)).at(-1);
    const chain = { n: last?.n ?? 0, prev: last?.message.hash ?? "0".repeat(64) };
    const liar = new FrostLiar(
      harness,
      await harness.connect(node),
      await key.signer(secret),
      chain,
    );
    liar.#run();
    return liar;
  }

  /** Waits until it has answered or abandoned each request that it has received. */
  async idle(): Promise<void> {
    await this.#answering;
  }

  stop(): void {
    this.#stop.abort();
  }

  #run(): void {
    const { signal } = this.#stop;
    const connection = this.#connection;
    connection.subscribe(roundMessagesTo(node), {
      callback: (_, received) => {
        const words = readRoundMessage(received.data, signatureOf(received.headers));
        this.#words.set(`${words.body.request} ${words.body.node}`, words);
      },
    });
    const timer = setInterval(() => this.#beat(), 500);
    signal.addEventListener("abort", () => clearInterval(timer));
    onRequestTo({ cluster: this.#harness.cluster, connection, node, signal }, (message) => {
      this.#answering = Promise.all([this.#answering, this.#answer(message)]);
    });
  }

  #beat(): void {
    const subject = formatSubject({ kind: "beat", node });
    const numbers = { beat: this.#beats++, queued: 0, activeKeys: 1, software: softwareVersion };
    const time = new Date().toISOString();
    const body = { version: 1, node, boot: "b".repeat(22), ...numbers, time };
    const message = signMessage(this.#harness.key(node), "", subject, body);
    this.#connection.publish(subject, message.payload, { headers: messageHeaders(message) });
  }

  async #answer(message: StoredMessage): Promise<void> {
    const body = readRequest(message);
    if (!body.parties.includes(party) || Date.parse(body.expires) < Date.now()) return;
    const { told, heard = (words) => words, shares: change = (all) => all } = this.lies;
    const [boot = "b".repeat(22), otherBoot = boot] = this.lies.boots ?? [];
    const request = message.hash;
    const { parties } = body;
    const messages = body.inputs.map((input) => fromHex(input, "input"));
    const openings = this.#signer.open?.(messages, { request, parties }, 0) ?? [];
    const honest = openings.map(({ word }) => word);
    const key = this.#harness.key(node);
    const say = (words: readonly Uint8Array[], by: string): SignedRoundMessage =>
      signRoundMessage(key, { node, boot: by, request, words: words.map(toBase64url) });
    const own = say(honest, otherBoot);
    const spoken = told === undefined ? honest : told(honest);
    const other = parties.find((one) => one !== party) ?? 0;
    const to = `n${other}`;
    if (spoken !== undefined) {
      const { message: said } = say(spoken, boot);
      const subject = formatSubject({ kind: "round", node, to, how: "say" });
      this.#connection.publish(subject, said.payload, { headers: messageHeaders(said) });
    }
    const theirs = await this.#wordsOf(`${request} ${to}`);
    if (theirs === undefined) return;
    const words = heard(theirs.body.words.map((word) => fromBase64url(word, "word")));
    const isFirst = party < other;
    const inputs = openings.map(({ secret, word }, i) => {
      const second = words[i] ?? new Uint8Array();
      return { secret, words: isFirst ? [word, second] : [second, word] };
    });
    const made = change(this.#signer.sign(messages, { request, parties }, inputs, 0));
    const receipts = [formatReceipt(own), formatReceipt(theirs)];
    this.#say(message, made, isFirst ? receipts : receipts.toReversed());
    this.answered += 1;
  }

  async #wordsOf(name: string): Promise<SignedRoundMessage | undefined> {
    for (let tries = 0; tries < 200; tries++) {
      const found = this.#words.get(name);
      if (found !== undefined) return found;
      await delay(10);
    }
    return undefined;
  }

  #say(request: StoredMessage, shares: readonly Uint8Array[], heard: readonly string[]): void {
    const { client, session, rid, key, epoch } = readRequest(request);
    const subject = answerSubject(request.subject, node);
    const head = { version: 1, kind: "shares", node, party, client, session, rid, key, epoch };
    const body = {
      ...head,
      shares: shares.map(toBase64url),
      heard,
      request: request.hash,
      reqSeq: request.seq,
      time: new Date().toISOString(),
      n: this.#chain.n + 1,
      prev: this.#chain.prev,
    };
    const message = signMessage(this.#harness.key(node), streamNames.shares, subject, body);
    this.#chain = { n: body.n, prev: message.hash };
    this.#connection.publish(subject, message.payload, { headers: messageHeaders(message) });
  }
}
