/** @module What a key's record holds about its statements and vetoes. */
import type { GuardStatement, SignStatement, Statement } from "./ceremony/statement.js";

/**
 * - `pending`: a guard that fewer than k holders have confirmed.
 * - `rejected`: a pending guard that k holders have rejected. Nodes no longer offer it to their administrators.
 * - `replaced`: it was in force until a restore, or a new guard that did not keep it.
 * - `outdated`: a guard that never came into force, because the key or its guard changed first.
 */
export type StatementState =
  | "pending"
  | "rejected"
  | "in-force"
  | "vetoed"
  | "replaced"
  | "outdated";

/** A submitted statement that had all the approvals that it needs. */
export interface StatementRecord<Kind extends Statement = Statement> {
  readonly id: string;
  readonly statement: Kind;
  readonly state: StatementState;
  /** Hash, sender and time of the `statement-submitted` event. */
  readonly hash: string;
  readonly client: string;
  readonly time: string;
  /** The names of those who approved it. */
  readonly approvedBy: readonly string[];
  /** For a guard: the holders that have agreed to it or rejected it, and the nodes that have stored it. */
  readonly confirmed: readonly string[];
  readonly rejected?: readonly string[];
  readonly bound: readonly string[];
  /** For a guard that changes only the nodes: the holders that have attested to the vetoes, and whether they were enough. */
  readonly continued?: readonly string[];
  readonly keepsApprovals?: boolean;
  /** An SKR has the key sets that expire by this Unix time. 0 if none was written, and absent if that is unknown. */
  readonly signedUntil?: number;
}

export type GuardRecord = StatementRecord<GuardStatement>;
export type SignRecord = StatementRecord<SignStatement>;

/** The vetoes against one statement, which need not have been submitted. */
export interface VetoRecord {
  readonly id: string;
  /** The guard that the statement names. */
  readonly guard: string;
  /** Release 0.3.0 skips such vetoes. They have their own quota, so that they displace no other in a replay. */
  readonly needsUpgrade: boolean;
  readonly vetoedBy: readonly string[];
  /** Hash of the event that ended the statement. Undefined while a recovery has fewer than m vetoes. */
  readonly hash: string | undefined;
  /** The nodes that have stored that they never act on the statement. */
  readonly closed: readonly string[];
}
