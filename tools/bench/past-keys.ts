/**
 * @module Gives a development cluster many keys, much faster than its nodes could generate them. It repeats the events
 * of one real key under new key ids, signs, journals and publishes them, and writes the nodes' key logs and shares. The
 * copies sign, but they have one private key, and their dealers' proofs are invalid: do not audit or reshare them.
 */
import { randomBytes } from "node:crypto";
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { NatsConnection } from "nats";
import { readCluster, type Cluster } from "../../src/identity/cluster.js";
import { readIdentityFile } from "../../src/identity/identity-file.js";
import type { IdentityKey } from "../../src/identity/identity-key.js";
import type { DealingRecord } from "../../src/keys/dealing.js";
import { hashOf } from "../../src/keys/protocol-hash.js";
import { silentLogger as log } from "../../src/base/log.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import { Journal } from "../../src/node/storage/journal.js";
import type { ThresholdKey } from "../../src/scheme/index.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import { formatEntry } from "../../src/streams/files/entry-line.js";
import { signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import { keyLogName, readKeyLog } from "../../src/streams/files/key-log.js";
import type { KeyEvent } from "../../src/streams/wire/keys.js";
import { readKeyEvent } from "../../src/streams/wire/open.js";
import { keySubject, streamNames } from "../../src/streams/wire/subjects.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";
import { thresholdKeyOf } from "../../src/keys/threshold-key.js";
import { confirmationProof } from "../../test/support/confirmation.js";
import { note } from "./command-line.js";

export interface KeyCounts {
  readonly live: number;
  readonly erased: number;
}

/** The real key that is copied. */
export interface Model {
  readonly keyId: string;
  /** Each party's share, read before the key was destroyed. */
  readonly shares: readonly Uint8Array[];
}

interface PastEvent {
  readonly event: KeyEvent;
  readonly hash: string;
  /** Its JSON, cut before and after each hash and key id, which thus have the odd indexes. */
  readonly parts: readonly string[];
}

interface Copy {
  readonly key: string;
  readonly name: string;
  readonly isErased: boolean;
  /** Its own values for the model's hashes and key id. */
  readonly values: Map<string, string>;
  readonly messages: SignedMessage[];
}

interface StoppedNode {
  readonly name: string;
  readonly dataDir: string;
  readonly journal: Journal;
  readonly store: KeyStore;
}

const stream = streamNames.keys;
/** So many keys share each write. */
const batchSize = 100;
const keysPerNote = 2000;

export function dataDirOf(dir: string, node: string): string {
  return join(dir, "nodes", node, "data");
}

/** A key's events according to a node's key log, and the number of the log's last message. */
export async function loggedEvents(
  dataDir: string,
  keyId: string,
): Promise<{ events: PastEvent[]; seq: number }> {
  const events: PastEvent[] = [];
  let seq = 0;
  for await (const message of readKeyLog(join(dataDir, keyLogName))) {
    seq = message?.seq ?? seq;
    const event = message?.subject === keySubject(keyId) ? readKeyEvent(message) : undefined;
    if (message === undefined || event === undefined) continue;
    const text = Buffer.from(message.payload).toString();
    events.push({ event, hash: message.hash, parts: text.split(/\b((?:[0-9a-f]{32}){1,2})\b/) });
  }
  return { events, seq };
}

/** Call this while the key is active. */
export async function modelOf(dir: string, nodes: readonly string[], key: string): Promise<Model> {
  const shares = nodes.map(async (node, index) => {
    const dataDir = dataDirOf(dir, node);
    const { hash } = recordedIn((await loggedEvents(dataDir, key)).events);
    const store = await KeyStore.inspect(dataDir);
    return await store.load({ key, epoch: 0, party: index + 1, proposal: hash });
  });
  return { keyId: key, shares: await Promise.all(shares) };
}

/**
 * The live keys get the numbers from 0 on as their CKA_ID and label. The erased keys lie evenly between them. All nodes
 * must have erased the model, have logged all of THSM_KEY, and be stopped.
 */
export async function addKeys(
  dir: string,
  pin: string,
  model: Model,
  { live, erased }: KeyCounts,
): Promise<void> {
  const folder = join(dir, "client");
  const cluster = await readCluster(join(folder, "cluster.toml"));
  const { key: client } = await (await readIdentityFile(join(folder, "identity.json"))).open(pin);
  const nodes = await Promise.all(cluster.parties.map(({ name }) => openNode(dir, cluster, name)));
  let { events, seq } = await loggedEvents(dataDirOf(dir, "n1"), model.keyId);
  const copier = new Copier(model, events, client, nodes);
  const loginFile = join(folder, "login.nk");
  const connection = await connectNats({ servers: cluster.servers, name: "c1", loginFile, log });
  const total = live + erased;
  const erasedAmong = (count: number): number => Math.floor((count * erased) / total);
  try {
    for (let done = 0; done < total; done += batchSize) {
      const copies = Array.from({ length: Math.min(batchSize, total - done) }, (_, i) => {
        const before = erasedAmong(done + i);
        const isErased = erasedAmong(done + i + 1) > before;
        return copier.newCopy(isErased ? live + before : done + i - before, isErased);
      });
      await copier.signEvents(copies);
      const messages = copies.flatMap((one) => one.messages);
      const stored = publish(connection, messages, seq);
      // A node does not verify the messages that are in its key log.
      const time = new Date().toISOString();
      const lines = messages.map((one) =>
        formatEntry({ seq: ++seq, message: { ...one, seq, time } }),
      );
      for (const { dataDir } of nodes) appendFileSync(join(dataDir, keyLogName), lines.join(""));
      copier.storeShares(copies);
      await stored;
      if (done > 0 && done % keysPerNote === 0) note(`added ${done} of ${total} keys`);
    }
  } finally {
    await connection.close();
    for (const { dataDir, journal } of nodes) {
      writeFileSync(join(dataDir, "published"), String(journal.end.n));
      await journal.close();
    }
  }
}

class Copier {
  readonly #model: Model;
  readonly #events: readonly PastEvent[];
  readonly #client: IdentityKey;
  readonly #nodes: readonly StoppedNode[];
  readonly #dealing: string;
  readonly #key: ThresholdKey;

  constructor(
    model: Model,
    events: readonly PastEvent[],
    client: IdentityKey,
    nodes: readonly StoppedNode[],
  ) {
    [this.#model, this.#events, this.#client, this.#nodes] = [model, events, client, nodes];
    const { hash, event } = recordedIn(events);
    this.#dealing = hash;
    this.#key = thresholdKeyOf(event);
  }

  newCopy(number: number, isErased: boolean): Copy {
    const [key, name] = [randomBytes(16).toString("hex"), number.toString(16).padStart(8, "0")];
    return { key, name, isErased, values: new Map([[this.#model.keyId, key]]), messages: [] };
  }

  async signEvents(copies: readonly Copy[]): Promise<void> {
    let concerned = copies;
    for (const past of this.#events) {
      if (past.event.type === "destroyed") concerned = copies.filter((one) => one.isErased);
      const bodies = await Promise.all(concerned.map((copy) => this.#bodyOf(past, copy)));
      const sender: unknown = Reflect.get(past.event, "node");
      const node = this.#nodes.find(({ name }) => name === sender);
      const signing = bodies.map(async ([{ key, values, messages }, body]) => {
        const message =
          node === undefined
            ? signMessage(this.#client, stream, keySubject(key), body)
            : (await node.journal.append(stream, keySubject(key), body)).message;
        values.set(past.hash, message.hash);
        messages.push(message);
      });
      await Promise.all(signing);
    }
  }

  /** Without syncs, which would take most of the time. */
  storeShares(copies: readonly Copy[]): void {
    for (const [index, { dataDir, store }] of this.#nodes.entries()) {
      let lines = "";
      for (const { key, isErased, values } of copies) {
        const proposal = values.get(this.#dealing) ?? "";
        lines += isErased ? `\n${proposal}\n-${proposal}` : `\n${proposal}`;
        if (isErased) continue;
        const bytes = store.encrypt(
          { key, epoch: 0, party: index + 1, proposal },
          this.#share(index),
        );
        writeFileSync(join(dataDir, "keys", `${key}.share`), bytes, { mode: 0o600 });
      }
      appendFileSync(join(dataDir, "active"), lines);
    }
  }

  async #bodyOf({ event, parts }: PastEvent, copy: Copy): Promise<[Copy, { time: string }]> {
    const text = parts.map((part, i) => (i % 2 === 0 ? part : (copy.values.get(part) ?? part)));
    const body = JSON.parse(text.join("")) as { time: string };
    return [copy, Object.assign(body, await this.#derivedFields(event, copy))];
  }

  async #derivedFields(event: KeyEvent, copy: Copy): Promise<object> {
    const names = { id: copy.name, label: copy.name };
    if (event.type === "proposed") return names;
    if (event.type === "joint-dealt") {
      const joint = copy.values.get(event.proposal) ?? "";
      return { view: hashOf("view", joint, ...this.#hashesOf("joint-ready", copy)) };
    }
    if (event.type === "joint-recorded")
      return { ...names, transcript: hashOf("transcript", ...this.#hashesOf("joint-dealt", copy)) };
    if (event.type !== "joint-confirmed") return {};
    // `thsm status` verifies these proofs.
    const dealing = { hash: copy.values.get(this.#dealing) } as DealingRecord;
    const { party } = event;
    return { proof: await confirmationProof(dealing, this.#key, party, this.#share(party - 1)) };
  }

  /** Of the copy's events of this type, in the order of the nodes. */
  #hashesOf(type: "joint-ready" | "joint-dealt", { values }: Copy): string[] {
    return this.#nodes.map(({ name }) => {
      const past = this.#events.find(({ event }) => event.type === type && event.node === name);
      return values.get(past?.hash ?? "") ?? "";
    });
  }

  #share(index: number): Uint8Array {
    return this.#model.shares[index] ?? new Uint8Array();
  }
}

function recordedIn(events: readonly PastEvent[]): {
  hash: string;
  event: KeyEvent<"joint-recorded">;
} {
  for (const { hash, event } of events) if (event.type === "joint-recorded") return { hash, event };
  throw new Error("the nodes have not generated the model");
}

/** The server stores a connection's messages in order, so the number of the last one shows that it has stored all. */
async function publish(
  connection: NatsConnection,
  messages: readonly SignedMessage[],
  before: number,
): Promise<void> {
  for (const [index, message] of messages.entries()) {
    const { subject, payload } = message;
    const headers = messageHeaders(message);
    if (index < messages.length - 1) connection.publish(subject, payload, { headers });
    else {
      const reply = await connection.request(subject, payload, { headers, timeout: 120_000 });
      if (reply.json<{ seq?: number }>().seq === before + messages.length) return;
      throw new Error(`expected message ${before + messages.length}, got ${reply.string()}`);
    }
  }
}

async function openNode(dir: string, cluster: Cluster, name: string): Promise<StoppedNode> {
  const key = (await readIdentityFile(join(dir, "nodes", name, "identity.json"))).openUnprotected();
  const dataDir = dataDirOf(dir, name);
  const directory = join(dataDir, "journal");
  // A failed write also rejects the `append` that caused it.
  const journal = await Journal.open({ directory, key, cluster, log, onFailure() {} });
  return { name, dataDir, journal, store: await KeyStore.inspect(dataDir) };
}
