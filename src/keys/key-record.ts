/** @module The state of a key, and queries on it. `key-life.ts` has the rules that change it. */
import type { Cluster } from "../identity/cluster.js";
import type { Custodian } from "../identity/custodian.js";
import type { JointDealt, JointReady, JointPurpose } from "../streams/wire/joint.js";
import type { Proposal } from "../streams/wire/key-event.js";
import type { ChangeKind, StepEvent } from "../streams/wire/keys.js";
import { needsResharing, wasActivated, type DealingRecord } from "./dealing.js";
import type { KeyRefusal } from "./refusal.js";
import type { StatementRecord, VetoRecord } from "./statement-record.js";

export const keyStates = ["proposed", "active", "abandoned", "destroyed"] as const;

export type KeyState = (typeof keyStates)[number];

/** The state of one key according to THSM_KEY. It is immutable: each event produces a new record. */
export interface KeyRecord {
  readonly keyId: string;
  /** Hash of the first proposal. Clients' decisions identify the key by it. */
  readonly hash: string;
  /** RFC 3339, by its first dealer's clock. */
  readonly createdAt: string;
  /** The public record of `dealing`. */
  readonly proposal: Proposal;
  /**
   * The proposer may use the token; nodes accept no other proposal. If the proposer has left the token since,
   * the acceptance by enough nodes shows that it was authorised then.
   */
  readonly isAuthorised: boolean;
  readonly state: KeyState;
  /** The current label. */
  readonly label: string;
  /** CKA_ID, lower-case hex. */
  readonly id: string;
  /** The public key object's own label and id. An absent one is shared with the private key. */
  readonly publicNames: { readonly label?: string; readonly id?: string };
  readonly isPublicRemoved: boolean;
  /** For a session key: the application and session that own it. */
  readonly owner: string | undefined;
  /** It is or was a session key. Releases up to 0.2.0 take it for one even after it has become permanent. */
  readonly wasBound: boolean;
  /** The clients that have scheduled its deletion, and no longer see it. */
  readonly letGo: ReadonlySet<string>;
  /** When any client of the token destroys it: the end of a session key's lease, or the scheduled deletion. */
  readonly ends: string | undefined;
  /** Only a node's administrator erases its share, also after `destroyed`. */
  readonly isUndestroyable: boolean;
  /** Hash of the newest decision on the key's lifetime, at first of its proposal. A `destroyed` event names it. */
  readonly lastDecision: string;
  /** When a client last cancelled the key's deletion. A `let-go` with an earlier time was delayed on its way. */
  readonly keptAt: string | undefined;
  /** Hashes of the `destroyed` events that counted, the newest last. */
  readonly destructions: readonly string[];
  /** The client that last destroyed the key, or tried to. Nodes of release 0.2.0 also obey a destruction that is stale. */
  readonly destroyer: string | undefined;
  readonly retentions: readonly Retention[];
  /** The dealing that signs: the newest one that was activated. */
  readonly dealing: DealingRecord;
  /** The other dealings by epoch: earlier ones, abandoned ones, and any in progress. See `pruneRecord`. */
  readonly others: readonly DealingRecord[];
  /** The highest epoch that a client has claimed for a dealing without having the key. */
  readonly claimedEpoch: number;
  /** The generation, and the later changes in order of request, including ended ones. See `pruneRecord`. */
  readonly changes: readonly Change[];
  /** Clients that have announced that they support refreshes of this key. */
  readonly followers: ReadonlySet<string>;
  /** The backups, newest last. Each opens the key, regardless of the state of its dealing. */
  readonly backups: readonly BackupRecord[];
  /** What a statement must name: the id of the guard in force, or else the hash of the restore that locked the key, or `hash`. */
  readonly guardId: string;
  readonly wasGuarded: boolean;
  /** The latest statements whose submitters have promised to report their SKRs. Programs for release 0.3.0 do not. */
  readonly expectedSkrs?: readonly string[];
  /** The key's guards and `sign` statements in order of submission, including ended ones. */
  readonly statements: readonly StatementRecord[];
  readonly vetoes: readonly VetoRecord[];
}

/** What an event leads to. An event that is legal but changes nothing gives the same record. */
export type EventOutcome = KeyRecord | KeyRefusal;

/** The events with which members take part in a requested change. */
export type Support = StepEvent<"acknowledge" | "authorise" | "veto">;

export type PartiesAndThreshold = Pick<DealingRecord, "parties" | "threshold">;

/** What the rules need to know besides the key's record. */
export interface Members extends Pick<Cluster, "find" | "mayUse"> {
  /** A dealing of this key that `pruneRecord` has removed from its record. */
  readonly forgotten?: (hash: string) => PartiesAndThreshold | undefined;
}

export type RedealRequest = StepEvent<"request", "redeal">;

/** An operation that gives a key new shares. `change.ts` has its state machine. */
export type Change = Generation | RedealRecord | RefreshRecord | JointRecord;

interface ChangeOf<Kind extends ChangeKind, Request> {
  readonly kind: Kind;
  /** Hash of the request. It identifies the change, and the terms that were approved. */
  readonly hash: string;
  readonly request: Request;
  /** Hash of the resulting dealing. */
  readonly dealing: string | undefined;
  /** Why it ended. Undefined while it is open. */
  readonly end: string | undefined;
}

/** A key's first proposal is both the request and the dealing, unless it is blank. */
type Generation = ChangeOf<"generation", Proposal>;

export interface RedealRecord extends ChangeOf<"redeal", RedealRequest> {
  /** The backup to restore from. Undefined if the holders release their shares. */
  readonly backup: BackupRecord | undefined;
  /**
   * How many holders must approve. This is k, or all holders if the request lowers the threshold or names
   * custodians or clients, or all its survivors. It is 0 for a restore.
   */
  readonly needed: number;
  /** Release 0.3.0 skips the request: it has survivors, or declares a former holder lost. */
  readonly needsUpgrade: boolean;
  /** Nodes and clients that have acknowledged the request. */
  readonly seen: ReadonlySet<string>;
  readonly approved: ReadonlySet<string>;
  /** Holders that have released their shares, or are about to. */
  readonly released: ReadonlySet<string>;
  /** The keys of the custodians who have released their parts of the backup. */
  readonly custodianApprovals: ReadonlySet<string>;
}

export interface RefreshRecord extends ChangeOf<"refresh", StepEvent<"request", "refresh">> {
  /** Party → its one-time key. This map and `dealt` are cleared when the attempt ends. */
  readonly ready: ReadonlyMap<number, string>;
  /** Dealer → its commitments. */
  readonly dealt: ReadonlyMap<number, readonly string[]>;
  /** All dealers have published their commitments, so the new dealing may follow. */
  readonly isDealt: boolean;
}

/** One attempt of the nodes to deal to each other. */
export interface JointRecord
  extends ChangeOf<"joint", StepEvent<"request", "joint">>, PartiesAndThreshold {
  readonly purpose: JointPurpose;
  /** Hash of the generation or redeal that it fulfils. */
  readonly parent?: string;
  readonly dealers: readonly string[];
  /** The parties that get a share. Only a generation may leave some out. */
  readonly receivers: readonly string[];
  readonly custodians?: CustodianSet | undefined;
  /** The clients that may sign afterwards, if they change. */
  readonly clients?: string[] | undefined;
  /** Clients that have acknowledged the attempt. */
  readonly seen: ReadonlySet<string>;
  /** The nodes' events by node, with the hashes of their messages. Both maps are cleared when the attempt ends. */
  readonly ready: ReadonlyMap<string, { readonly event: JointReady; readonly hash: string }>;
  readonly dealt: ReadonlyMap<string, { readonly event: JointDealt; readonly hash: string }>;
  /** At least one dealer has sent sub-shares. */
  readonly hasDealt: boolean;
  /** Set once all dealers have published their commitments, so that the new dealing may follow. */
  readonly transcript?: string | undefined;
  /** The node that ended the attempt, and those that it accuses. */
  readonly complaint?: {
    readonly node: string;
    readonly blames: readonly string[];
    /** It refused to join, as with a wrong clock. No other node can have caused that. */
    readonly isEarly?: boolean;
  };
}

/** A custodian set: any `opening` of these custodians can open the backup together. */
export interface CustodianSet {
  readonly custodians: readonly Custodian[];
  readonly opening: number;
}

export interface BackupRecord extends CustodianSet {
  /** SHA-256 of the file. */
  readonly hash: string;
  /** The proposal hash of the dealing during which the backup was created. */
  readonly dealing: string;
  readonly time: string;
}

/** A node's report that it still keeps shares which it has a reason to erase. */
export interface Retention {
  readonly node: string;
  /** Hash of a `destroyed` event, or of the dealing that was replaced. */
  readonly id: string;
  /** By the node's clock. */
  readonly time: string;
  /** Undefined if only the node's administrator erases them. */
  readonly seconds: number | undefined;
  /** The node's disk records that this cause never erases a share. */
  readonly isClosed: boolean;
}

export function isDead({ state }: Pick<KeyRecord, "state">): boolean {
  return state === "abandoned" || state === "destroyed";
}

/** All dealings of the key, by epoch. */
export function dealingsOf({ dealing, others }: KeyRecord): DealingRecord[] {
  return [dealing, ...others].toSorted((one, other) => one.epoch - other.epoch);
}

export function dealingWith(
  record: KeyRecord,
  hash: string | undefined,
): DealingRecord | undefined {
  return [record.dealing, ...record.others].find((one) => one.hash === hash);
}

export function redealsOf({ changes }: KeyRecord): RedealRecord[] {
  return changes.filter((one) => one.kind === "redeal");
}

export function refreshesOf({ changes }: KeyRecord): RefreshRecord[] {
  return changes.filter((one) => one.kind === "refresh");
}

export function jointsOf({ changes }: KeyRecord): JointRecord[] {
  return changes.filter((one) => one.kind === "joint");
}

/** The attempt that has produced a joint dealing. */
export function findJointBehind(
  record: KeyRecord,
  { hash }: DealingRecord,
): JointRecord | undefined {
  return jointsOf(record).find((one) => one.dealing === hash);
}

/** Whether the receipt for a share of this dealing is `joint-erased`. Releases up to 0.2.0 have then stopped following it. */
export function hasJointReceipts(record: KeyRecord, { hash }: DealingRecord): boolean {
  return dealingsOf(record).some(
    (one) => needsResharing(one) && (one.hash === hash || wasActivated(one.state)),
  );
}

/** The key as the parties of one of its dealings see it: with that dealing's state and public record. */
export function viewAtDealing(record: KeyRecord, dealing: DealingRecord): KeyRecord {
  if (dealing === record.dealing) return record;
  const { proposal, epoch } = dealing;
  // A node that still has a replaced share answers requests for it.
  const state = dealing.state === "retired" ? "active" : dealing.state;
  // A later dealing needed the holders' approval, so its dealer's token rights do not matter.
  const isAuthorised = record.isAuthorised || epoch > 0;
  return {
    ...record,
    dealing,
    proposal,
    isAuthorised,
    state: isDead(record) ? record.state : state,
  };
}
