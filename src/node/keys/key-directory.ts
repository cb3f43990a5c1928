/**
 * @module This node's view of the keys. It applies THSM_KEY in stream order, so every start gives the same
 * result.
 */
import { HsmError, type HsmErrorCode } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { isBlank, type DealingRecord, type PartyStep } from "../../keys/dealing.js";
import { thresholdKeyOf } from "../../keys/group-key.js";
import { mistakesForSessionKey } from "../../keys/destruction.js";
import {
  dealingsOf,
  dealingWith,
  isDead,
  recordIn,
  type KeyRecord,
  type KeyState,
} from "../../keys/key-record.js";
import { KeyTracker, type TrackerState } from "../../keys/key-tracker.js";
import { ecdsaCurveOf } from "../../scheme/ecdsa/curves.js";
import { usesReference } from "../signing/protection-warnings.js";
import type { ThresholdKey } from "../../scheme/index.js";
import type { SignedMessage, StoredMessage, verifyMessage } from "../../streams/envelope.js";
import type { NodeSettings } from "../../streams/erasures.js";
import { isKeyEventType, isStep, kindOf, stepOf, type KeyEvent } from "../../streams/keys.js";
import { readKeyEvent } from "../../streams/open.js";
import { parseSubject, streamNames } from "../../streams/subjects.js";
import { unmetRequirement } from "../../streams/capabilities.js";
import type { IgnoredMessages } from "../monitoring/ignored.js";
import type { ShareBinding } from "./key-store.js";
import type { RosterTracker } from "../../keys/roster-tracker.js";

/**
 * A key's current record, shared by all its entries. After years of refreshes, they are too many to update
 * singly.
 */
interface SharedKeyRecord {
  record: KeyRecord;
}

/** One dealing of a key, and this node's part in it. */
export class KeyEntry {
  readonly life: SharedKeyRecord;
  dealing: DealingRecord;
  /** This node's party index, counted from 1, or 0 if it is not a party. A blank proposal has no shares, and so no parties. */
  readonly party: number;
  /**
   * The events that this node has published for the dealing, including those that are only journaled so far.
   */
  readonly published: Set<PartyStep> = new Set<PartyStep>();
  /** When a client last requested a signature with this dealing, by the monotonic clock. */
  lastRequestMs: number = -Infinity;
  #key: ThresholdKey | undefined;
  readonly #requiresConstantTime: boolean;

  constructor(
    life: SharedKeyRecord,
    dealing: DealingRecord,
    node: string,
    requiresConstantTime = false,
  ) {
    this.#requiresConstantTime = requiresConstantTime;
    this.life = life;
    this.dealing = dealing;
    this.party = isBlank(dealing.proposal) ? 0 : dealing.parties.indexOf(node) + 1;
  }

  /** The key as this dealing's parties see it. */
  get record(): KeyRecord {
    return recordIn(this.life.record, this.dealing);
  }

  get state(): KeyState {
    return this.record.state;
  }

  /**
   * Whether the proposer was a client of the token. If the client has since been removed, this node's
   * acceptance shows that it was authorised at the time.
   */
  get isAuthorised(): boolean {
    return this.record.isAuthorised || this.published.has("accept");
  }

  /**
   * Whether the shares are to be erased, either with the key or because a later dealing has replaced this one.
   */
  get isDead(): boolean {
    return isDead(this.record) || this.isRetired;
  }

  /** The key signs with the shares of a later dealing. */
  get isRetired(): boolean {
    return this.dealing.state === "retired";
  }

  /** THSM_KEY records this node's rejection, so no activation can rely on its share. */
  get isWithdrawn(): boolean {
    return this.dealing.rejected.has(this.party);
  }

  /** The node's settings forbid the only arithmetic that this machine has for the key. */
  get isVariableTime(): boolean {
    const { algorithm } = this.dealing.proposal;
    return (
      this.#requiresConstantTime &&
      ecdsaCurveOf(algorithm) !== undefined &&
      usesReference(algorithm)
    );
  }

  /** Why this node must not take or use a share of this dealing. Undefined if it may. */
  get unsupported(): string | undefined {
    if (this.isVariableTime)
      return "this node has no constant-time arithmetic for ECDSA, and requireConstantTime is set: install a build for its machine";
    return unmetRequirement(this.dealing.requires);
  }

  /** What this node's share is bound to, at rest and in transit. */
  get binding(): ShareBinding {
    const { keyId: key, dealing } = this.record;
    return { key, epoch: dealing.epoch, party: this.party, proposal: dealing.hash };
  }

  /**
   * The validated public values of the dealing. They are parsed lazily, so that unused keys do not slow the
   * start.
   * @throws HsmError `ERR_INVALID_MESSAGE`, `ERR_UNSUPPORTED_MECHANISM`
   */
  key(): ThresholdKey {
    this.#key ??= thresholdKeyOf(this.record.proposal);
    return this.#key;
  }
}

export interface KeyDirectoryOptions {
  readonly cluster: Cluster;
  readonly node: string;
  readonly ignored: IgnoredMessages;
  readonly requireConstantTime?: boolean;
  readonly verify?: typeof verifyMessage;
  /** Called after each event that changed an entry, or a request to replace its shares, in stream order. */
  readonly onChange: (entry: KeyEntry) => void;
  /**
   * Called for an event in this node's name that it did not publish, which means that its identity was copied.
   */
  readonly onCopy?: (event: KeyEvent) => void;
  /** Called for a new event that names a member, or relies on a token, that this node's cluster.toml lacks. */
  readonly onUnknownMember?: (reason: string) => void;
  /** A client of an earlier release has destroyed a former session key, and this node keeps it. */
  readonly onSpared?: (key: string, client: string) => void;
}

type NodeKeyEvent = Extract<KeyEvent, { node: string }>;

/** What the directory knows from THSM_KEY alone, as plain data. */
export interface DirectoryState {
  readonly keys: TrackerState;
  readonly ownEvents: Map<string, NodeKeyEvent[]>;
  readonly lastOwn: StoredMessage | undefined;
  readonly last: StoredMessage | undefined;
}

const reportEveryMs = 60_000;

export class KeyDirectory {
  readonly #options: KeyDirectoryOptions;
  readonly #lives: KeyTracker;
  /** By dealing: the hash of its proposal. */
  readonly #entries = new Map<string, KeyEntry>();
  /** By key id. */
  readonly #shared = new Map<string, SharedKeyRecord>();
  /** The redeal steps and receipts that this node has published, as `hash type`. */
  readonly #steps = new Set<string>();
  /**
   * The stored events behind `#steps` and `KeyEntry.published`, by the hash that they name. A snapshot must not hold
   * the events that are only journaled: if the broker loses one, the next start has to publish it again.
   */
  #ownEvents = new Map<string, NodeKeyEvent[]>();
  /** Hashes of the messages that this process has journaled, or found unpublished at its start. */
  readonly #journaled = new Set<string>();
  #isCaughtUp = false;
  readonly #spared = new Set<string>();
  #reportedMs = -Infinity;
  #ownSettings: NodeSettings | undefined;
  #lastOwn: StoredMessage | undefined;
  #last: StoredMessage | undefined;

  constructor(options: KeyDirectoryOptions) {
    this.#options = options;
    this.#lives = new KeyTracker(options.cluster, {
      verify: options.verify,
      needs: (type, node) => isNeeded(type, node === options.node),
      onPruned: ({ hash }) => {
        this.#entries.delete(hash);
        this.#ownEvents.delete(hash);
      },
      onRejudged: (record) => {
        this.#update(record);
        for (const entry of this.#entriesOf(record)) options.onChange(entry);
      },
    });
  }

  /** @see KeyTracker.snapshot */
  snapshot(): DirectoryState | undefined {
    const keys = this.#lives.snapshot();
    return keys && { keys, ownEvents: this.#ownEvents, lastOwn: this.#lastOwn, last: this.#last };
  }

  /** Call this before the first event. It calls no listener. */
  restore({ keys, ownEvents, lastOwn, last }: DirectoryState): void {
    this.#lives.restore(keys);
    [this.#ownEvents, this.#lastOwn, this.#last] = [ownEvents, lastOwn, last];
    this.#ownSettings = this.#lives.settingsOf(this.#options.node);
    for (const record of this.#lives.all()) this.#update(record);
    for (const event of [...ownEvents.values()].flat()) this.#remember(event);
  }

  /** The entry for the key's current dealing, or for the dealing of `epoch`. */
  find(key: string, epoch?: number): KeyEntry | undefined {
    const record = this.#lives.get(key);
    if (record === undefined) return undefined;
    const { dealing, others } = record;
    const isCurrent = epoch === undefined || epoch === dealing.epoch;
    const wanted = isCurrent ? dealing : others.find((one) => one.epoch === epoch);
    return wanted === undefined ? undefined : this.#entries.get(wanted.hash);
  }

  entryOf(dealing: string): KeyEntry | undefined {
    return this.#entries.get(dealing);
  }

  get rosters(): RosterTracker {
    return this.#lives.rosters;
  }

  /** What this node last announced, on the stream or in its journal. */
  get ownSettings(): NodeSettings | undefined {
    return this.#ownSettings;
  }

  /** One for each dealing of each key. */
  get entries(): Iterable<KeyEntry> {
    return this.#entries.values();
  }

  get records(): Iterable<KeyRecord> {
    return this.#lives.all();
  }

  /** Whether this node has published this step for the redeal request, statement event or cause of erasure with this hash. */
  hasPublished(step: KeyEvent["type"], hash: string): boolean {
    return this.#steps.has(`${hash} ${step}`);
  }

  /** This node's newest message on THSM_KEY. */
  get lastOwn(): StoredMessage | undefined {
    return this.#lastOwn;
  }

  /** The last message applied. */
  get last(): StoredMessage | undefined {
    return this.#last;
  }

  /** Active keys whose current dealing includes this node. */
  get active(): KeyRecord[] {
    const { node } = this.#options;
    return [...this.#lives.all()].filter(
      ({ state, dealing }) => state === "active" && dealing.parties.includes(node),
    );
  }

  /** Applies the next message of THSM_KEY. An invalid message is counted, and does not throw. */
  apply(message: StoredMessage): void {
    this.#last = message;
    try {
      this.#apply(message);
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
      this.#ignore(error.code, error.message);
    }
  }

  /**
   * Notes a journaled message before the stream delivers it, so that the node does not publish the event twice.
   */
  noteJournaled(message: SignedMessage): void {
    if (message.stream !== streamNames.keys) return;
    this.#journaled.add(message.hash);
    const event = readKeyEvent(message);
    if (event !== undefined) this.#remember(event);
  }

  /**
   * Call this once all of this node's earlier events were applied or passed to `noteJournaled`. From then on,
   * any other event in its name comes from a clone.
   */
  markCaughtUp(): void {
    this.#isCaughtUp = true;
  }

  #remember(event: KeyEvent): void {
    if ("party" in event) this.#entries.get(event.proposal)?.published.add(stepOf(event));
    else if ((kindOf(event) === "redeal" && "node" in event) || isStep(event, "receipt")) {
      this.#steps.add(`${event.proposal} ${event.type}`);
    } else if (isStep(event, "retain")) {
      this.#steps.add(`${event.id} ${event.type}`);
    } else if (event.type === "node-settings" && event.n > (this.#ownSettings?.n ?? -1)) {
      this.#ownSettings = event;
    }
  }

  #noteStored(event: NodeKeyEvent): void {
    // A restart ends an attempt, so its steps need not be remembered.
    if (["refresh", "joint"].includes(kindOf(event)) && !("party" in event)) return;
    // Anyone can store an event again.
    const { proposal, type, n } = event;
    const others = this.#ownEvents.get(proposal)?.filter((one) => one.n !== n || one.type !== type);
    this.#ownEvents.set(proposal, [...(others ?? []), event]);
  }

  #apply(message: StoredMessage): void {
    const { node, onChange, onCopy } = this.#options;
    // Nodes do not need the applications' certificates and data objects.
    if (parseSubject(message.subject).kind === "object") return;
    if (this.#lives.applyClusterEvent(message)) return;
    const event = this.#lives.open(message);
    if (event === undefined) return;
    const isOwn = "node" in event && event.node === node;
    // Even if the rules reject the event, because the hash chain continues from it.
    if (isOwn) this.#lastOwn = message;
    if (isOwn && this.#isCaughtUp && !this.#journaled.has(message.hash)) onCopy?.(event);
    const unknown = ("parties" in event ? event.parties : []).find(
      (name) => this.#options.cluster.find("node", name) === undefined,
    );
    if (unknown !== undefined)
      this.#reportUnknownMember(
        `${event.type} of key ${event.key} names the unknown node ${unknown}`,
      );
    const { record } = this.#lives.take(event, message.hash);
    if (isOwn) this.#remember(event);
    if (record === undefined) return;
    if (isOwn) this.#noteStored(event);
    const changed = this.#update(record);
    if (event.type === "destroyed" && mistakesForSessionKey(record, event)) this.#spare(event);
    if (event.type === "proposed" && !record.isAuthorised) {
      this.#ignore("ERR_UNKNOWN_SENDER", `${event.client} has no token ${event.token}`);
    }
    // Another party's event requires no action, unless it may settle a dealing, or decide a request.
    const isForAll =
      isOwn || isStep(event, "confirm", "authorise", "veto", "receipt") || !("node" in event);
    for (const entry of isForAll ? this.#entriesOf(record) : changed) onChange(entry);
  }

  /** Returns the entries that are new or whose state has changed. */
  #update(record: KeyRecord): KeyEntry[] {
    const life = this.#shared.get(record.keyId) ?? { record };
    this.#shared.set(record.keyId, life);
    life.record = record;
    // A joint generation has replaced the blank proposal.
    if (dealingWith(record, record.hash) === undefined) this.#entries.delete(record.hash);
    const changed: KeyEntry[] = [];
    for (const dealing of dealingsOf(record)) {
      const known = this.#entries.get(dealing.hash);
      if (known?.dealing === dealing) continue;
      const { node, requireConstantTime } = this.#options;
      const entry = known ?? new KeyEntry(life, dealing, node, requireConstantTime);
      if (known?.dealing.state !== dealing.state) changed.push(entry);
      entry.dealing = dealing;
      this.#entries.set(dealing.hash, entry);
    }
    return changed;
  }

  /** Omits replaced dealings whose erasure this node has already reported. */
  #entriesOf(record: KeyRecord): KeyEntry[] {
    return dealingsOf(record)
      .map(({ hash }) => this.#entries.get(hash))
      .filter((entry) => entry !== undefined)
      .filter((entry) => isDead(record) || !entry.isRetired || !entry.published.has("erase"));
  }

  #ignore(code: HsmErrorCode, why: string): void {
    this.#options.ignored.count(code, why);
    if (code === "ERR_UNKNOWN_SENDER") this.#reportUnknownMember(why);
  }

  /** Once for each key, because a client can repeat the event without end. */
  #spare({ key, client }: { key: string; client: string }): void {
    if (!this.#isCaughtUp || this.#spared.has(key)) return;
    this.#spared.add(key);
    this.#options.onSpared?.(key, client);
  }

  /** At most once a minute, because any member can publish such events. */
  #reportUnknownMember(reason: string): void {
    if (!this.#isCaughtUp || performance.now() - this.#reportedMs < reportEveryMs) return;
    this.#reportedMs = performance.now();
    this.#options.onUnknownMember?.(reason);
  }
}

/** Skips the nodes' events that no rule depends on, except those that this node must remember having published. */
function isNeeded(type: string, isOwn: boolean): boolean {
  if (!isKeyEventType(type)) return false;
  const step = stepOf({ type });
  return step === "acknowledge" || step === "enforce-zone" ? isOwn : step !== "ready";
}
