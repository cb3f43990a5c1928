/**
 * @module The real custody code and cryptography of three nodes, on one stream in memory. The test acts as the client
 * alice, and can change whatever a node publishes.
 */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { NatsConnection } from "nats";
import { proposalOf, schemeFor } from "../../src/client/keygen/key-proposal.js";
import { validFor } from "../../src/client/keys/decisions.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { proposedNumbers } from "../../src/keys/group-key.js";
import { nextEpoch } from "../../src/keys/epochs.js";
import { JointRound } from "../../src/keys/joint-round.js";
import { recordedTerms } from "../../src/keys/joint.js";
import { jointsOf, type JointRecord, type KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { silentLogger as log } from "../../src/base/log.js";
import { Custody } from "../../src/node/keys/custody.js";
import { KeyDirectory } from "../../src/node/keys/key-directory.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import type { NodeOutbox } from "../../src/node/storage/outbox.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { keySubject } from "../../src/streams/wire/subjects.js";
import { randomId } from "../support/ids.js";
import { adoption, keyOf, stepOf, type Change } from "../support/rosters.js";
import { Vault } from "../../src/node/vault/index.js";
import { memoryCluster, storedMessage, type MemberName } from "./memory-cluster.js";
import { unlessRefused } from "../../src/base/errors.js";

export const nodes = ["n1", "n2", "n3"] as const;
export const keyId: string = "a".repeat(32);
const done = (): Promise<void> => Promise.resolve();

export type Body = { type: string; node?: string; [field: string]: unknown };
export interface Packet {
  subject: string;
  data: Uint8Array;
  headers: unknown;
}
interface RigNode {
  custody: Custody;
  directory: KeyDirectory;
  store: KeyStore;
}

/** A member's cluster.toml, with this section `[keys]`. */
type ClusterOf = (section: object | undefined) => Cluster;

export class JointRig {
  /** Returns what a node publishes instead, or nothing. */
  tamper: (body: Body) => Body | undefined | Promise<Body | undefined> = (body) => body;
  /** Withholds these messages outside the stream. */
  drops: (packet: Packet) => boolean = () => false;
  /** The nodes' monotonic clock, if the test sets it. */
  monotonicMs: number | undefined;
  readonly packets: Packet[] = [];
  readonly bodies: Body[] = [];
  readonly running: Map<string, RigNode> = new Map();
  readonly #listeners = new Map<string, (failure: null, packet: Packet) => void>();
  #stream: StoredMessage[] = [];
  /** As the client knows it. */
  cluster: Cluster;
  readonly #clusterOf: ClusterOf;
  #tracker: KeyTracker;
  #dir = "";
  #count = 0;

  private constructor(clusterOf: ClusterOf) {
    this.#clusterOf = clusterOf;
    this.cluster = clusterOf(undefined);
    this.#tracker = new KeyTracker(this.cluster);
  }

  static async start(
    clusterOf: ClusterOf = (section) => memoryCluster(section).cluster,
  ): Promise<JointRig> {
    const rig = new JointRig(clusterOf);
    rig.#dir = await mkdtemp(join(tmpdir(), "thsm-joint-"));
    for (const node of rig.serving) await rig.restart(node, {});
    return rig;
  }

  async close(): Promise<void> {
    await this.settle();
    await rm(this.#dir, { recursive: true });
  }

  get serving(): string[] {
    return this.cluster.parties.map(({ name }) => name);
  }

  get record(): KeyRecord {
    return this.#tracker.get(keyId)!;
  }

  get joint(): JointRecord {
    return jointsOf(this.record).at(-1)!;
  }

  get shareCounts(): number[] {
    return nodes.map((node) => this.running.get(node)!.store.shares.length);
  }

  /** The senders of the newest attempt's events of this type. */
  senders(type: string): (string | undefined)[] {
    const since = this.bodies.findLastIndex((one) => one.type === "joint-proposed");
    return this.bodies
      .slice(since)
      .filter((one) => one.type === type)
      .map(({ node }) => node);
  }

  /** `section`: the node's own `[keys]`. */
  async restart(node: string, section: object | undefined): Promise<void> {
    const cluster = this.#clusterOf(section);
    const dataDir = this.dataDir(node);
    const ignored = new IgnoredMessages(log);
    const listeners: { custody?: Custody } = {};
    const directory = new KeyDirectory({
      cluster,
      node,
      ignored,
      onChange: (entry) => listeners.custody?.consider(entry),
    });
    for (const message of this.#stream) directory.apply(message);
    const append = async (_stream: string, _subject: string, body: Body): Promise<object> => {
      const changed = await this.tamper(body);
      const message = this.#signed(node, changed ?? body);
      if (changed !== undefined) this.#store(message, changed);
      return { entry: { message } };
    };
    const connection = {
      publish: (subject: string, data: Uint8Array, { headers }: Pick<Packet, "headers">) => {
        this.packets.push({ subject, data, headers });
        if (!this.drops({ subject, data, headers })) this.deliver({ subject, data, headers });
      },
      subscribe: (_: string, { callback }: { callback: () => void }) =>
        this.#listeners.set(node, callback),
    };
    const store = await KeyStore.open(dataDir);
    const own = { directory, store } as RigNode;
    this.running.set(node, own);
    const times = {
      destroyDelaySeconds: 0,
      clockToleranceMs: 1000,
      dealLifetimeMs: 120_000,
      now: Date.now,
      monotonic: () => this.monotonicMs ?? performance.now(),
    };
    const idle = { catchUp: done, requireHistory: done, onSuspended: done, onDead: done };
    const parts = { node, key: keyOf(node), cluster, directory, store, dataDir, ignored, log };
    own.custody = await Custody.start(
      {
        ...parts,
        ...times,
        ...idle,
        keyLog: { sync: done, resume: () => Promise.resolve(false) },
        outbox: { append } as unknown as NodeOutbox,
        connection: connection as unknown as NatsConnection,
        dealt: () => Promise.resolve(undefined),
        historyCheck: { isIntact: true, breach: undefined, require: () => undefined },
      },
      new Vault(store),
      listeners,
    );
  }

  dataDir(node: string): string {
    return join(this.#dir, node);
  }

  /** Restarts all nodes on a history that has only these events. */
  async rewrite(keeps: (body: Body) => boolean): Promise<void> {
    this.running.clear();
    this.#stream = this.#stream.filter(({ payload }) =>
      keeps(JSON.parse(Buffer.from(payload).toString())),
    );
    this.cluster = this.#clusterOf(undefined);
    this.#tracker = new KeyTracker(this.cluster);
    for (const message of this.#stream) unlessRefused(() => this.#tracker.apply(message));
    for (const node of nodes) await this.restart(node, {});
    await this.settle();
  }

  /** Puts the next roster in force, and starts its new node. Returns its hash. */
  async adopt(change: Change): Promise<string> {
    this.#store(adoption(stepOf(this.cluster.roster!, change)), { type: "roster-adopted" });
    for (const { name } of change.add ?? []) await this.restart(name, {});
    await this.settle();
    return this.cluster.roster!.hash;
  }

  deliver(packet: Packet): void {
    this.#listeners.get(packet.subject.split(".")[4] ?? "")?.(null, packet);
  }

  /** Lets the nodes work until they publish nothing more. */
  async settle(): Promise<void> {
    for (let before = -1; before !== this.#count;) {
      before = this.#count;
      for (const { custody } of this.running.values()) {
        await custody.tick();
        await custody.idle();
      }
      for (const { custody } of this.running.values()) await custody.idle();
    }
  }

  /** Returns the event's hash once the nodes have acted on it. Rejects if the rules refuse it. */
  async publish(signer: string, fields: Body): Promise<string> {
    const sender = signer.startsWith("n") ? { node: signer } : { client: signer };
    const time = new Date(Date.now() + this.#count).toISOString();
    const body = { version: 1, key: keyId, ...sender, ...fields, time };
    const message = this.#signed(signer, body);
    const refusal = this.#store(message, body);
    await this.settle();
    if (refusal instanceof Error) throw refusal;
    return message.hash;
  }

  async propose(
    algorithm: "ed25519" | "p256",
    threshold: number,
    more: string[] = [],
  ): Promise<void> {
    const { scheme } = schemeFor({ algorithm });
    const terms = {
      client: "alice",
      threshold,
      minimum: threshold,
      enrollmentMs: 60_000,
      maxInputs: 64,
    };
    const options = {
      token: "zones",
      label: "",
      algorithm,
      requires: ["dealerless", "resharing", ...more],
    };
    const blank = { algorithm, scheme, threshold, parties: this.serving.length, numbers: {} };
    await this.publish("alice", proposalOf(terms, keyId, options, blank, this.serving));
  }

  /** A 2-of-3 Ed25519 key from a dealer, of which these nodes get a share. */
  async deal(holders: readonly MemberName[], client: MemberName = "alice"): Promise<void> {
    const options = { token: "zones", label: "", algorithm: "ed25519" } as const;
    const dealt = (await schemeFor(options).prepare(0, () => undefined))(3, 2);
    const terms = { client, threshold: 2, minimum: 2, enrollmentMs: 60_000, maxInputs: 64 };
    const proposal = await this.publish(
      client,
      proposalOf(terms, keyId, options, dealt.record, nodes),
    );
    for (const node of holders) {
      const { directory, store, custody } = this.running.get(node)!;
      const entry = directory.find(keyId)!;
      await store.save(entry.binding, dealt.secretOf(entry.party));
      custody.consider(entry);
    }
    await this.settle();
    const test = { session: randomId(), rid: randomId() };
    await this.publish(client, { type: "activated", proposal, accepted: [1, 2], ...test });
  }

  async attempt(dealers: number[], more: object = {}): Promise<void> {
    const { hash: proposal } = this.record.dealing;
    await this.publish("alice", {
      type: "joint-proposed",
      proposal,
      dealers,
      ...validFor(100_000),
      ...more,
    });
  }

  async recordDealing(more: object = {}): Promise<void> {
    const { record, joint } = this;
    const numbers =
      "public" in more ? {} : proposedNumbers(new JointRound(record, joint).next(joint));
    const own = {
      type: "joint-recorded",
      joint: joint.hash,
      epoch: nextEpoch(record),
      ...validFor(100_000),
    };
    await this.publish(
      "alice",
      Object.assign({}, record.proposal, numbers, recordedTerms(record, joint), own, more),
    );
  }

  async activate(): Promise<void> {
    const test = { session: randomId(), rid: randomId() };
    await this.publish("alice", { type: "joint-activated", proposal: this.joint.dealing, ...test });
  }

  async complete(dealers: number[], more: object = {}): Promise<void> {
    await this.attempt(dealers, more);
    await this.recordDealing();
    await this.activate();
  }

  /** Requests a resharing, and has the administrators of these nodes approve it. */
  async request(
    approvers: readonly string[],
    more: object = {},
    parties: readonly string[] = this.serving,
  ): Promise<string> {
    const { hash: proposal, threshold } = this.record.dealing;
    const identities = parties.map((node) => keyOf(node).publicKey.text);
    const terms = { proposal, threshold, parties, identities, reason: "", ...validFor(100_000) };
    const hash = await this.publish("alice", { type: "reshare-proposed", ...terms, ...more });
    for (const node of approvers) {
      await writeFile(join(this.#dir, node, "console", hash), "approve", { mode: 0o600 });
    }
    await this.settle();
    return hash;
  }

  #signed(signer: string, body: Body): StoredMessage {
    const n = ++this.#count;
    const chain = body.node === undefined ? {} : { n, prev: "0".repeat(64) };
    return storedMessage(keyOf(signer), "THSM_KEY", keySubject(body["key"] as string), {
      ...body,
      ...chain,
    });
  }

  #store(message: StoredMessage, body: Body): unknown {
    this.#stream.push(message);
    this.bodies.push(body);
    for (const { directory } of this.running.values()) directory.apply(message);
    try {
      this.#tracker.apply(message);
      return undefined;
    } catch (error) {
      return error;
    }
  }
}
