/** @module One dealing of a key, and this node's part in it. An entry is small, and reads the key's record when it needs it. */
import { isBlank, type DealingRecord, type PartyStep } from "../../keys/dealing.js";
import { openProposedKey } from "../../keys/group-key.js";
import {
  dealingWith,
  isDead,
  viewAtDealing,
  type KeyRecord,
  type KeyState,
} from "../../keys/key-record.js";
import type { StoredKey } from "../../keys/key-table.js";
import type { PartyKey } from "../../scheme/index.js";
import { unmetRequirement } from "../../streams/wire/capabilities.js";
import type { Proposal } from "../../streams/wire/key-event.js";
import type { ShareBinding } from "../vault/index.js";

/** What all entries of a node share. */
export interface EntryContext {
  readonly node: string;
  readonly requested: Set<KeyEntry>;
  hasPublished(step: PartyStep, dealing: string): boolean;
}

/** An entry lasts as long as its key's record stays unpacked. */
const opened = new WeakMap<Proposal, PartyKey>();

export class KeyEntry {
  readonly life: StoredKey;
  /** The hash of the dealing's proposal. */
  readonly hash: string;
  /** When a client last requested a signature with this dealing, by the monotonic clock. */
  lastRequestMs: number = -Infinity;
  /** Set when the key's record forgets the dealing, for work that still has this entry. */
  forgotten: DealingRecord | undefined;
  readonly #context: EntryContext;

  constructor(life: StoredKey, hash: string, context: EntryContext) {
    this.life = life;
    this.hash = hash;
    this.#context = context;
  }

  get dealing(): DealingRecord {
    return this.#findDealing(this.life.record);
  }

  /** This node's party index, counted from 1, or 0 if it is not a party. A blank proposal has no shares, and so no parties. */
  get party(): number {
    const { proposal, parties } = this.#terms;
    return isBlank(proposal) ? 0 : parties.indexOf(this.#context.node) + 1;
  }

  /** The key as this dealing's parties see it. */
  get record(): KeyRecord {
    const { record } = this.life;
    return viewAtDealing(record, this.#findDealing(record));
  }

  get state(): KeyState {
    return this.#signs ? "active" : this.record.state;
  }

  noteRequest(): void {
    this.lastRequestMs = performance.now();
    this.#context.requested.add(this);
  }

  /** Whether this node has published the step for the dealing. An event that is only journaled so far counts. */
  hasPublished(step: PartyStep): boolean {
    return this.#context.hasPublished(step, this.hash);
  }

  /**
   * Whether the proposer was a client of the token. If the client has since been removed, this node's
   * acceptance shows that it was authorised at the time.
   */
  get isAuthorised(): boolean {
    return this.record.isAuthorised || this.hasPublished("accept");
  }

  /**
   * Whether the shares are to be erased, either with the key or because a later dealing has replaced this one.
   */
  get isDead(): boolean {
    return isDead(this) || this.isRetired;
  }

  /** The key signs with the shares of a later dealing. */
  get isRetired(): boolean {
    return this.#terms.state === "retired";
  }

  /** THSM_KEY records this node's rejection, so no activation can rely on its share. */
  get isWithdrawn(): boolean {
    return this.dealing.rejected.has(this.party);
  }

  /** Why this node must not take or use a share of this dealing. Undefined if it may. */
  get unsupported(): string | undefined {
    return unmetRequirement(this.#terms.requires);
  }

  /** What this node's share is bound to, at rest and in transit. */
  get binding(): ShareBinding {
    const { keyId: key } = this.life.summary;
    return { key, epoch: this.#terms.epoch, party: this.party, proposal: this.hash };
  }

  /**
   * The validated public values of the dealing.
   * @throws HsmError `ERR_INVALID_MESSAGE`, `ERR_UNSUPPORTED_MECHANISM`
   */
  key(): PartyKey {
    return opened.getOrInsertComputed(this.dealing.proposal, openProposedKey);
  }

  get #signs(): boolean {
    const { state, dealings } = this.life.summary;
    return state === "active" && dealings[0] === this.hash;
  }

  /** The outline has these fields of the dealing that signs, so a check of all shares unpacks no record. */
  get #terms(): Pick<DealingRecord, "proposal" | "parties" | "epoch" | "state" | "requires"> {
    return this.#signs ? this.life.group.outline.dealing : this.dealing;
  }

  #findDealing(record: KeyRecord): DealingRecord {
    const dealing = dealingWith(record, this.hash) ?? this.forgotten;
    if (dealing === undefined) throw new Error(`key ${record.keyId} has no dealing ${this.hash}`);
    return dealing;
  }
}
