/**
 * @module A node's machine. Its process is the product's custody code, as `src/node/key-service.ts` assembles it.
 * Only the journal and the outbox are simulated, and nothing is signed.
 */
import { describeError, HsmError, unlessRefused } from "../../src/base/errors.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { retryWhileUnreachable } from "../../src/node/broker.js";
import type { Jobs } from "../../src/node/clock.js";
import {
  afterReconnect,
  custodyJobs,
  openKeyFiles,
  readHistory,
  startCustody,
  type History,
  type KeyServiceOptions,
  type Undo,
} from "../../src/node/key-service.js";
import type { Custody } from "../../src/node/keys/custody.js";
import type { KeyDirectory } from "../../src/node/keys/key-directory.js";
import type { NodeOutbox } from "../../src/node/storage/outbox.js";
import { ShareGapFinder } from "../../src/node/keys/share-gaps.js";
import { ShareWatch } from "../../src/node/keys/share-watch.js";
import {
  chainStart,
  signMessage,
  type SignedMessage,
  type StoredMessage,
} from "../../src/streams/wire/envelope.js";
import { nodeSnapshotFile } from "../../src/streams/files/snapshot-file.js";
import type { Snapshot } from "../../src/streams/files/snapshots.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import type { ShareIndex } from "../../src/node/vault/index.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import type { KeptShare } from "../../src/identity/approvals/requests.js";
import { makeEarlier } from "../support/earlier-snapshot.js";
import { administrator, Disk, type Inode, type Interruption } from "./disk.js";
import { dataDirOf } from "./file-system.js";
import { Link } from "./link.js";
import { bodyOf, identityOf } from "./members.js";
import { dealLifetimeMs, type Surroundings } from "./surroundings.js";

const clockToleranceMs = 5000;
/** As in `src/node/storage/reconcile.ts`. */
const lossWindowMs = 600_000;

interface Serving extends History {
  readonly store: ShareIndex;
  readonly gaps: ShareGapFinder;
  readonly custody: Custody;
  readonly republish: () => Promise<void>;
}

export class SimulatedNode {
  readonly name: string;
  readonly disk: Disk = new Disk();
  /** Its cluster.toml, which it reads at each start. */
  cluster: Cluster;
  /** Undefined while no process runs. */
  link: Link | undefined;
  /** Interrupts it at the given write, counted from its next event whose type ends with `word`. */
  trap: { readonly word: string; readonly how: Interruption; readonly writes: number } | undefined;
  /** Replaces these fields in its next event of this type, or in its next `sub-share`. */
  falsification: { readonly type: string; readonly fields: object } | undefined;
  readonly #world: Surroundings;
  readonly #journal: SignedMessage[] = [];
  /** How many entries of the journal the broker has acknowledged. */
  #published = 0;
  /** A snapshot's file → the events that the process which wrote it has read. */
  readonly #readBy = new Map<Inode | undefined, readonly StoredMessage[]>();
  #serving: Serving | undefined;
  #jobs: Jobs = {};
  /** As in `SigningKeys`: the dealings with which this process never signs again. */
  #dead = new Set<string>();
  readonly #undo: Undo = [];

  constructor(world: Surroundings, name: string, cluster: Cluster) {
    this.#world = world;
    this.name = name;
    this.cluster = cluster;
    this.disk.onInterrupted = (how) => {
      world.reach(`${how} at a write`);
      if (how !== "stall") this.stop();
      if (how === "power cut") this.disk.cutPower();
    };
  }

  /** The data directory as the administrator's commands see it. */
  get dataDir(): string {
    return dataDirOf(this.name, administrator);
  }

  /** It has started, is connected, and waits for no write. */
  get isResponsive(): boolean {
    return this.#serving !== undefined && this.link?.isConnected === true && !this.disk.isStalled;
  }

  get trustsHistory(): boolean {
    return this.#serving?.historyCheck.isIntact === true;
  }

  get kept(): KeptShare[] {
    return this.#serving?.custody.kept ?? [];
  }

  /** The metric behind the alert `ThsmGuardPending`. */
  get pendingGuards(): number {
    return [...(this.#serving?.custody.pendingGuards.values() ?? [])].reduce((a, b) => a + b, 0);
  }

  /** The dealings whose shares `thsm status` counts on: the node is a holder, and does not report the share missing. */
  get countedOn(): string[] {
    if (this.#serving === undefined) return [];
    const missing = this.#serving.gaps.gaps.unusable.map(({ key }) => key);
    return [...this.#serving.directory.held].flatMap(([key, { hash }]) =>
      missing.includes(key) ? [] : hash,
    );
  }

  /** Whether it would answer a request for this dealing. `state` is "proposed" for a dealer's test signature. */
  signsWith(dealing: string, state: "proposed" | "active"): boolean {
    const entry = this.#serving?.directory.entryOf(dealing);
    if (entry?.state !== state || entry.isWithdrawn || !entry.isAuthorised) return false;
    const hasShare = this.#serving?.store.has(entry.binding) === true;
    return hasShare && !this.#dead.has(dealing) && this.isResponsive && this.trustsHistory;
  }

  /** The dealings for whose shares the key's guard would let this request pass. */
  sharesApproving(request: SignRequest): string[] {
    if (this.#serving === undefined) return [];
    const { directory, store, custody } = this.#serving;
    return directory
      .entriesOf(request.key)
      .filter(({ binding }) => store.has(binding))
      .filter((entry) =>
        unlessRefused(() => (custody.guardChecks.requireApproved(request, entry), true)),
      )
      .map(({ dealing }) => dealing.hash);
  }

  start(): void {
    this.stop();
    this.cluster = this.#world.rosters.clusterOf(this.name);
    const link = new Link(this.#world.broker, this.name);
    link.onSend = (subject, payload) => {
      this.#world.onSent(this.name, subject, payload);
      const fields = subject.startsWith("thsm.v1.beat.")
        ? undefined
        : this.#falseFields("sub-share");
      return fields === undefined
        ? payload
        : Buffer.from(JSON.stringify({ ...bodyOf({ payload }), ...fields }));
    };
    link.onRead = (message) => this.#world.onRead(this.name, message);
    this.link = link;
    this.#boot(link).catch((error: unknown) => {
      // `stop` has ended this start.
      if (!link.isOpen && error instanceof HsmError && error.code === "ERR_ABORTED") return;
      this.#world.violate("recovery", `${this.name} cannot start: ${describeError(error)}`);
    });
  }

  stop(): void {
    for (const [path, inode] of this.disk.files) {
      const isNew = path.startsWith("/keys.snapshot") && !this.#readBy.has(inode);
      if (isNew) this.#readBy.set(inode, this.link?.read ?? []);
    }
    this.disk.endProcess();
    this.link?.close();
    // The cleanups end timers and listeners. They reach neither the disk nor the broker any more.
    for (const step of this.#undo.splice(0)) step()?.catch(ignoreOutage);
    this.link = this.#serving = undefined;
  }

  /** Runs each periodic job once, whatever its interval. */
  tick(): void {
    if (this.#serving !== undefined) this.#publish();
    for (const [name, [, run]] of Object.entries(this.#jobs)) {
      if (name !== "state" || this.#world.checksState) run();
    }
  }

  /** Updates the inventory, and answers the administrator. */
  checkState(): void {
    this.#jobs["state"]?.[1]();
  }

  reconnect(): void {
    if (this.#serving === undefined) return;
    afterReconnect(this.#serving, this.#serving.republish).catch(ignoreOutage);
  }

  take(message: StoredMessage): void {
    const { deals } = this.#world.broker;
    if (this.link?.isConnected !== true) return;
    const ack = (): void => {
      if (deals.get(message.subject) === message) deals.delete(message.subject);
    };
    this.#serving?.custody.handle({ message, ack, retry: () => undefined });
  }

  #options(): KeyServiceOptions {
    const { name, cluster } = this;
    const { destroyDelaySeconds, snapshotInterval, clock } = this.#world;
    return {
      config: {
        name,
        dataDir: dataDirOf(name, this.disk.process),
        destroyDelayDays: destroyDelaySeconds / 86_400,
        maxRequestLifetimeMs: dealLifetimeMs,
        clockToleranceMs,
      },
      cluster,
      key: identityOf(name),
      log: this.#world.logOf(name),
      // A killed process gets no signal.
      signal: new AbortController().signal,
      clock: {
        now: () => clock.nowMs,
        repeat: (jobs) => {
          this.#jobs = jobs;
          return () => void (this.#jobs = {});
        },
      },
      snapshotInterval,
      // Every access then unpacks the record, so nothing can rely on its identity. That is slow, so only one node does it.
      unpackedRecords: snapshotInterval !== undefined && name === "n1" ? 0 : undefined,
    };
  }

  /** A process that starts from a snapshot knows its events without reading them. */
  onSnapshotRestored(seq: number): void {
    this.#world.reach("started from a snapshot");
    const earlier = this.#readBy.get(this.disk.files.get("/keys.snapshot")) ?? [];
    this.link?.read.splice(0, Infinity, ...earlier.slice(0, seq));
  }

  /** Restarts the node as a release with another state of keys. */
  async upgrade(): Promise<void> {
    this.stop();
    const read = this.#readBy.get(this.disk.files.get("/keys.snapshot")) ?? [];
    const dataDir = dataDirOf(this.name, administrator);
    await makeEarlier(nodeSnapshotFile<Snapshot<unknown>>(dataDir, this.cluster, this.name));
    this.#readBy.set(this.disk.files.get("/keys.snapshot"), read);
    this.start();
    this.link!.isUpgraded = true;
  }

  async #boot(link: Link): Promise<void> {
    const [options, processNumber, undo] = [this.#options(), this.disk.process, this.#undo];
    const { log, clock } = options;
    const dead = (this.#dead = new Set<string>());
    const end = (): Promise<number> => link.ask(() => this.#world.broker.endFor(this.name));
    const streams = { connection: link.connection, reader: link.reader, end };
    const files = await openKeyFiles(options, undo);
    const history = await readHistory(options, files, streams, undo);
    const [{ vault, store, keyLog }, { directory }] = [files, history];
    const republish = (): Promise<void> => link.ask(() => this.#republishPending(directory));
    await retryWhileUnreachable(options, republish);
    directory.markCaughtUp();

    const append = async (
      stream: string,
      subject: string,
      body: { type: string },
    ): Promise<object> => {
      // Only THSM_KEY is simulated.
      if (stream !== streamNames.keys) return {};
      if (body.type.endsWith("-confirmed")) await keyLog.sync();
      return await this.#say(processNumber, subject, body);
    };
    const parts = { ...files, ...streams, ...history, outbox: { append } as unknown as NodeOutbox };
    const custody = await startCustody(options, parts, {
      onSuspended: () => Promise.resolve(),
      onDead: ({ hash }) => Promise.resolve(void dead.add(hash)),
      onLastErased: (key) => Promise.resolve(this.#world.invariants.onForgotten(this.name, key)),
    });
    const shares = new ShareWatch({ directory, store, vault, isLoaded: () => false, log });
    await shares.check();
    if (!link.isOpen) return;
    const gaps = new ShareGapFinder({ directory, shares, store, custody, ...withoutSigning });
    // The job ignores every failure, and would hide a defect.
    const requireHistory = (): Promise<void> =>
      history.requireHistory().catch((error: unknown) => this.#onJobError(error));
    undo.push(
      clock.repeat(custodyJobs({ custody, requireHistory }, (error) => this.#onJobError(error))),
    );
    this.#serving = { ...history, store, gaps, custody, republish };
  }

  #onJobError(error: unknown): void {
    if (!(error instanceof HsmError))
      this.#world.violate("defect", `${this.name}: ${describeError(error)}`);
  }

  /** The journal syncs each entry, so an entry is one durable write. */
  async #say(processNumber: number, subject: string, body: { type: string }): Promise<object> {
    if (this.trap !== undefined && body.type.endsWith(this.trap.word)) {
      this.disk.arm(this.trap.how, this.trap.writes);
      this.trap = undefined;
    }
    const message = await this.disk.write(processNumber, "/journal", () => {
      const place = { n: this.#journal.length + 1, prev: this.#journal.at(-1)?.hash ?? chainStart };
      const key = identityOf(this.name);
      const fields = this.#falseFields(body.type);
      const signed = signMessage(key, streamNames.keys, subject, { ...body, ...fields, ...place });
      this.#journal.push(signed);
      this.#world.onSigned(signed, fields !== undefined);
      return signed;
    });
    this.#publish(bodyOf(message).n);
    return { entry: { message } };
  }

  #falseFields(type: string): object | undefined {
    if (this.falsification?.type !== type) return undefined;
    const { fields } = this.falsification;
    this.falsification = undefined;
    this.#world.reach(`${type} falsified`);
    return fields;
  }

  #publish(upTo = this.disk.isStalled ? 0 : this.#journal.length): void {
    if (this.link?.isConnected !== true) return;
    for (const message of this.#journal.slice(this.#published, upTo)) {
      this.#world.broker.publish(this.name, message);
      this.#published++;
    }
  }

  /** As `reconcile`: publishes recent entries again that follow the node's last event on the stream. */
  #republishPending(directory: KeyDirectory): void {
    const timeOf = (message?: SignedMessage): number =>
      message === undefined ? 0 : Date.parse(bodyOf(message).time);
    const since = timeOf(this.#journal.at(-1)) - lossWindowMs;
    const stored = directory.lastOwn === undefined ? 0 : bodyOf(directory.lastOwn).n;
    for (const [index, message] of this.#journal.entries()) {
      if (index < this.#published && (index < stored || timeOf(message) < since)) continue;
      directory.noteJournaled(message);
      this.#world.broker.publish(this.name, message, directory.wasRefused(message.hash));
    }
    this.#published = this.#journal.length;
  }
}

/** The simulator does not sign, so no share is in memory and no rate limit is reached. */
const withoutSigning = {
  keys: { isLoaded: () => false, isStopped: () => false },
  rates: { refusalCause: () => undefined },
};

function ignoreOutage(error: unknown): void {
  if (!(error instanceof HsmError)) throw error;
}
