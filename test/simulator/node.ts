/**
 * @module A node's machine. Its process is the product's custody code, which assembles itself in `Custody.start`.
 * Only the journal and the outbox are simulated, and nothing is signed.
 */
import { setTimeout as delay } from "node:timers/promises";
import { describeError, HsmError, unlessRefused } from "../../src/errors.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { eraseDrafts } from "../../src/identity/secret-file.js";
import { Custody } from "../../src/node/keys/custody.js";
import { HistoryGuard } from "../../src/node/storage/history-guard.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { KeyDirectory } from "../../src/node/keys/key-directory.js";
import { KeyLog } from "../../src/node/keys/key-log.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import type { NodeOutbox } from "../../src/node/storage/outbox.js";
import { ShareGapFinder } from "../../src/node/keys/share-gaps.js";
import { ShareWatch } from "../../src/node/keys/share-watch.js";
import { followKeys } from "../../src/node/keys/key-follower.js";
import {
  chainStart,
  claimedSender,
  signMessage,
  type SignedMessage,
  type StoredMessage,
} from "../../src/streams/wire/envelope.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import type { StreamFollower } from "../../src/streams/follow.js";
import { Vault } from "../../src/node/vault/index.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import type { KeptShare } from "../../src/approvals/requests.js";
import { administrator, Disk, type Inode, type Interruption } from "./disk.js";
import { dataDirOf } from "./file-system.js";
import { Link } from "./link.js";
import { bodyOf, identityOf } from "./members.js";
import { dealLifetimeMs, type Surroundings } from "./surroundings.js";

const clockToleranceMs = 5000;
/** As in `src/node/storage/reconcile.ts`. */
const lossWindowMs = 600_000;

interface Serving {
  readonly directory: KeyDirectory;
  readonly store: KeyStore;
  readonly gaps: ShareGapFinder;
  readonly guard: HistoryGuard;
  readonly custody: Custody;
  readonly tick: () => void;
  readonly afterReconnect: () => Promise<void>;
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
  #follower: StreamFollower | undefined;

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
    return this.#serving?.guard.isIntact === true;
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
    const { missing } = this.#serving.gaps.gaps;
    return [...this.#serving.directory.held].flatMap(([key, { hash }]) =>
      missing.includes(key) ? [] : hash,
    );
  }

  /** Whether it would answer a request for this dealing. `state` is "proposed" for a dealer's test signature. */
  signsWith(dealing: string, state: "proposed" | "active"): boolean {
    const entry = this.#serving?.directory.entryOf(dealing);
    if (entry?.state !== state || entry.isWithdrawn || !entry.isAuthorised) return false;
    const hasShare = this.#serving?.store.has(entry.binding) === true;
    return hasShare && this.isResponsive && this.trustsHistory;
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
    this.cluster = this.#world.rosters?.clusterOf(this.name) ?? this.cluster;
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
    void this.#follower?.close();
    this.link = this.#serving = this.#follower = undefined;
  }

  /** The node's periodic work. */
  tick(): void {
    this.#serving?.tick();
  }

  /** Updates the inventory, and answers the administrator. It is not part of `tick`, so only scenarios pay for it. */
  checkState(): void {
    this.#serving?.custody.checkState().catch(ignoreOutage);
  }

  reconnect(): void {
    this.#serving?.afterReconnect().catch(ignoreOutage);
  }

  take(message: StoredMessage): void {
    const { deals } = this.#world.broker;
    if (this.link?.isConnected !== true) return;
    const ack = (): void => {
      if (deals.get(message.subject) === message) deals.delete(message.subject);
    };
    this.#serving?.custody.handle({ message, ack, retry: () => undefined });
  }

  async #boot(link: Link): Promise<void> {
    const { name: node, cluster } = this;
    const { broker, destroyDelaySeconds } = this.#world;
    const { connection, reader } = link;
    const log = this.#world.logOf(node);
    const processNumber = this.disk.process;
    const dataDir = dataDirOf(node, processNumber);
    const store = await KeyStore.open(dataDir);
    await eraseDrafts(dataDir);
    const keyLog = new KeyLog(dataDir, log);
    keyLog.isHistoryIntact = () => false;

    const told: { custody?: Custody } = {};
    if (cluster.roster !== undefined) cluster.onRoster(() => told.custody?.applyRoster());
    const ignored = new IgnoredMessages(log);
    const directory = new KeyDirectory({
      verify: claimedSender,
      // Every access then unpacks the record, so nothing can rely on its identity. That is slow, so only one node does it.
      capacity: this.#world.snapshotInterval !== undefined && node === "n1" ? 0 : undefined,
      cluster,
      node,
      ignored,
      onChange: (entry) => told.custody?.consider(entry),
    });
    const restore = directory.restore.bind(directory);
    directory.restore = (state) => {
      this.#world.reach("started from a snapshot");
      const earlier = this.#readBy.get(this.disk.files.get("/keys.snapshot")) ?? [];
      link.read.push(...earlier.slice(0, state.last?.seq));
      return restore(state);
    };
    const files = { dataDir, keyLog, snapshotInterval: this.#world.snapshotInterval };
    const follower = followKeys({ ...files, connection, reader, cluster, node, directory, log });
    this.#follower = follower;
    const catchUp = (): Promise<void> => follower.catchUp();
    await persist(catchUp);
    const guard = await HistoryGuard.open({ dataDir, log });
    const requireHistory = (): Promise<void> => guard.compare(reader, directory.last);
    await persist(requireHistory);
    keyLog.isHistoryIntact = () => guard.isIntact;
    await keyLog.resume();
    await persist(() => link.ask(() => this.#republishPending(directory)));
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
    const options = {
      node,
      key: identityOf(node),
      cluster,
      connection,
      directory,
      ignored,
      guard,
      catchUp,
      requireHistory,
      store,
      outbox: { append } as unknown as NodeOutbox,
      dataDir,
      log,
      now: Date.now,
      clockToleranceMs,
      destroyDelaySeconds,
      keyLog,
      dealLifetimeMs,
      dealt: (subject: string) => link.ask(() => broker.deals.get(subject)),
      onSuspended: () => Promise.resolve(),
      onDead: () => Promise.resolve(),
    };
    const vault = new Vault(store);
    const custody = await Custody.start(options, vault, told);
    const shares = new ShareWatch({ directory, store, vault, isLoaded: () => false, log });
    await shares.check();
    if (!link.isOpen) return;
    const gaps = new ShareGapFinder({ directory, shares, store, custody, ...withoutSigning });

    const tick = (): void => {
      this.#publish();
      requireHistory().catch(ignoreOutage);
      void custody.tick();
    };
    const afterReconnect = async (): Promise<void> => {
      await requireHistory();
      await guard.settled();
      if (guard.breach !== undefined) return;
      await catchUp();
      await link.ask(() => this.#republishPending(directory));
    };
    this.#serving = { directory, store, gaps, guard, custody, tick, afterReconnect };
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

async function persist(step: () => Promise<void>): Promise<void> {
  for (;;) {
    try {
      await step();
      return;
    } catch (error) {
      ignoreOutage(error);
      await delay(1000);
    }
  }
}

function ignoreOutage(error: unknown): void {
  if (!(error instanceof HsmError)) throw error;
}
