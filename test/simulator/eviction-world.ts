/**
 * @module The nodes' checkpoint code on streams in memory that evict, with a simulated clock and real files. It is
 * separate from `world.ts`, which has no requests.
 */
import { hash as digestOf } from "node:crypto";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import {
  checkpointText,
  leafOfMessage,
  nodeNoteKey,
  originOf,
  signCheckpoint,
} from "../../src/streams/checkpoint/checkpoint.js";
import { formatNote } from "../../src/streams/checkpoint/note.js";
import { RequestTree } from "../../src/streams/checkpoint/request-tree.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { silentLogger } from "../../src/base/log.js";
import { CheckpointResume } from "../../src/node/storage/checkpoint-resume.js";
import { Checkpoints } from "../../src/node/storage/checkpoints.js";
import type { JournaledMessage } from "../../src/node/storage/outbox.js";
import { chainStart, signMessage, type StoredMessage } from "../../src/streams/wire/envelope.js";
import type { StreamReader } from "../../src/streams/access/read.js";
import { signedIn, type SignedCheckpoint } from "../../src/streams/topics/witnesses.js";
import { toHex } from "../../src/base/util/encoding.js";
import { entryOf, keyOf, rosterCluster } from "../support/rosters.js";

export const nodeNames: readonly string[] = ["n1", "n2", "n3"];
/** Of THSM_AUDIT, and by default of THSM_REQ, in entries. */
export const capacity = 30;
const intervalMs = 10_000;

interface Process {
  readonly checkpoints: Checkpoints;
  readonly resume: CheckpointResume;
}

export class EvictionWorld {
  readonly cluster: Cluster = rosterCluster({
    node: nodeNames.map(entryOf),
    roster: { quorum: 2, archiving: ["aud"] },
  });
  /** Everything that was ever stored. */
  readonly requests: StoredMessage[] = [];
  readonly events: StoredMessage[] = [];
  /** What the nodes' own code has signed. */
  readonly signed: SignedCheckpoint[] = [];
  readonly running: Map<string, Process> = new Map();
  evicts = true;
  /** Of THSM_REQ, in entries. */
  capacity: number = capacity;
  /** Called before a node reads requests from this number on. */
  onRead: (from: number) => void = () => undefined;
  readonly #directory: string;
  /** Node → the last request that the shared consumer has sent. */
  readonly #delivered = new Map<string, number>();
  #nowMs = Date.parse("2030-01-01T00:00:00Z");

  constructor(directory: string) {
    this.#directory = directory;
  }

  get #first(): number {
    return Math.max(1, this.requests.length - this.capacity + 1);
  }

  async start(...nodes: readonly string[]): Promise<void> {
    for (const node of nodes.filter((one) => !this.running.has(one))) {
      const dataDir = join(this.#directory, node);
      mkdirSync(dataDir, { recursive: true });
      const now = (): number => this.#nowMs;
      const own = { dataDir, node, key: keyOf(node), cluster: this.cluster, log: silentLogger };
      const checkpoints = await Checkpoints.open({
        ...own,
        intervalMs,
        gatherMs: 0,
        now,
        onFailure,
      });
      checkpoints.publishVia({
        append: (_stream, _subject, body) => {
          this.signed.push(signedIn(this.cluster, this.#publish(node, body))!);
          return Promise.resolve({} as JournaledMessage);
        },
      });
      const resume = new CheckpointResume(this.cluster, this.#reader(), checkpoints, now);
      this.running.set(node, { checkpoints, resume });
    }
  }

  async stop(...nodes: readonly string[]): Promise<void> {
    for (const node of nodes) {
      await this.running.get(node)?.checkpoints.close();
      this.running.delete(node);
    }
  }

  /** The shared consumer does not deliver the requests so far to this node. */
  acknowledge(node: string): void {
    this.#delivered.set(node, this.requests.length);
  }

  /** Stores requests faster than any node reads them. */
  request(count: number): void {
    const time = new Date(this.#nowMs).toISOString();
    for (let i = 0; i < count; i++) {
      const seq = this.requests.length + 1;
      this.requests.push({ seq, time, hash: digestOf("sha256", String(seq)) } as StoredMessage);
    }
  }

  /** Lets time pass, with `perSecond` requests in each second. */
  async pass(seconds: number, perSecond: number = 0): Promise<void> {
    for (let i = 0; i < seconds; i++) {
      this.#nowMs += 1000;
      this.request(perSecond);
      await Promise.all([...this.running].map(([node, one]) => this.#deliver(node, one)));
      for (const { checkpoints, resume } of this.running.values()) {
        checkpoints.tick();
        await checkpoints.idle();
        await resume.tick();
        await checkpoints.idle();
      }
    }
  }

  /** The true tree of the requests after `skipped`. */
  treeOf(skipped: number, size: number): RequestTree {
    const tree = new RequestTree(skipped);
    for (const { hash } of this.requests.slice(skipped, size)) tree.append(leafOfMessage(hash));
    return tree;
  }

  textOf(tree: RequestTree): string {
    const origin = originOf(this.cluster.name, tree.skipped);
    return checkpointText({ origin, size: tree.size, root: tree.root() });
  }

  /** A compromised node signs this tree. */
  forge(node: string, tree: RequestTree): void {
    const [text, key] = [this.textOf(tree), keyOf(node)];
    const line = signCheckpoint(text, nodeNoteKey(this.cluster.name, node, key.publicKey), key);
    const note = formatNote({ text, signatures: [line] });
    const subtrees = tree.subtrees.map((one) => toHex(one));
    const head = { version: 1, node, time: new Date(this.#nowMs).toISOString() };
    this.#publish(node, { ...head, type: "checkpoint-tree", size: tree.size, note, subtrees });
  }

  /** Stores an event of THSM_AUDIT again. */
  replay(message: StoredMessage): void {
    const time = new Date(this.#nowMs).toISOString();
    this.events.push({ ...message, seq: this.events.length + 1, time });
  }

  #publish(node: string, body: object): StoredMessage {
    const subject = `thsm.v1.audit.node.${node}.checkpoint`;
    const chained = { ...body, n: this.events.length + 1, prev: chainStart };
    this.replay(signMessage(keyOf(node), "THSM_AUDIT", subject, chained) as StoredMessage);
    return this.events.at(-1)!;
  }

  async #deliver(node: string, { checkpoints }: Process): Promise<void> {
    const delivered = this.#delivered.get(node) ?? 0;
    this.#delivered.set(node, this.requests.length);
    const taking = this.requests
      .slice(Math.max(delivered, this.#first - 1))
      .map((message) => checkpoints.take({ seq: message.seq, message }));
    await Promise.all(taking);
  }

  #reader(): StreamReader {
    return {
      state: () =>
        Promise.resolve({
          first: this.#first,
          last: this.requests.length,
          usage: { evicts: this.evicts },
        }),
      last: (_stream: string, subject: string) =>
        Promise.resolve(this.events.slice(-capacity).findLast((one) => one.subject === subject)),
      // THSM_KEY has no receipt.
      lastEntry: () => Promise.resolve(undefined),
      replay: (_stream: string, from: number, to: number) => {
        this.onRead(from);
        const stored = this.requests.slice(Math.max(from, this.#first) - 1, to);
        return stored.map((message) => ({ seq: message.seq, message }));
      },
    } as unknown as StreamReader;
  }
}

function onFailure(error: Error): void {
  throw error;
}
