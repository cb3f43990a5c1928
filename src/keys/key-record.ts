/** @module The state of a key, shared by the modules that implement its life-cycle rules. */
import type { Cluster } from "../identity/cluster.js";
import type { Custodian } from "../identity/custodian.js";
import type { Proposal } from "../streams/key-event.js";
import type { RedealProposed, RedealWished } from "../streams/redeals.js";
import type { RefreshProposed } from "../streams/refreshes.js";
import type { DealingRecord } from "./dealing.js";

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
  /** The other dealings by epoch: earlier ones, abandoned ones, and any in progress. */
  readonly others: readonly DealingRecord[];
  /** The highest epoch that a client has claimed for a dealing without having the key. */
  readonly claimedEpoch: number;
  /** Redeal requests, including ended ones. Of those that nobody approved, only each client's newest remain. */
  readonly redeals: readonly RedealRecord[];
  /** Refresh attempts, including ended ones. */
  readonly refreshes: readonly RefreshRecord[];
  /** Clients that have announced that they support refreshes of this key. */
  readonly followers: ReadonlySet<string>;
  /** The backups, newest last. Each opens the key, regardless of the state of its dealing. */
  readonly backups: readonly BackupRecord[];
}

export type Members = Pick<Cluster, "find" | "mayUse">;

export type RedealRequest = RedealProposed | RedealWished;

/** A redeal request and its progress. */
export interface RedealRecord {
  /** Hash of the request. It identifies the redeal and the terms that were approved. */
  readonly hash: string;
  readonly request: RedealRequest;
  /** The backup to restore from. Undefined if the holders release their shares. */
  readonly backup: BackupRecord | undefined;
  /**
   * How many holders must approve. This is k, or all holders if the request lowers the threshold or names
   * custodians or clients. It is 0 for a restore.
   */
  readonly needed: number;
  /** Nodes and clients that have acknowledged the request. */
  readonly seen: ReadonlySet<string>;
  readonly approved: ReadonlySet<string>;
  /** Holders that have released their shares, or are about to. */
  readonly released: ReadonlySet<string>;
  /** The keys of the custodians who have released their parts of the backup. */
  readonly custodianApprovals: ReadonlySet<string>;
  /** Hash of the resulting dealing. */
  readonly dealing: string | undefined;
  /** Why it ended. Undefined while it is open. */
  readonly end: string | undefined;
}

/** A refresh attempt and its progress. */
export interface RefreshRecord {
  /** Hash of the `refresh-proposed` message, which identifies the attempt. */
  readonly hash: string;
  readonly request: RefreshProposed;
  /** Party → its one-time key. This map and `dealt` are cleared when the attempt ends. */
  readonly ready: ReadonlyMap<number, string>;
  /** Dealer → its commitments. */
  readonly dealt: ReadonlyMap<number, readonly string[]>;
  /** All dealers have published their commitments, so the new dealing may follow. */
  readonly isDealt: boolean;
  /** Hash of the resulting dealing. */
  readonly dealing: string | undefined;
  /** Why it ended. Undefined while it is open. */
  readonly end: string | undefined;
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
