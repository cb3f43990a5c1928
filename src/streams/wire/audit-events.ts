/**
 * @module The events of THSM_AUDIT. Below `thsm.v1.audit`, members log their own actions on
 * `client.<client>.<session>`, `node.<node>`, `node.<node>.checkpoint` and `operator.<operator>`. Reports about
 * a node use `blame.<client>.<node>` and `operator.<operator>.<node>`.
 */
import { Equals, IsIn, Matches } from "../../base/validation/validators.js";
import { IsCarriedList, type CarriedMessage } from "./carried.js";
import {
  formatVersion,
  IsCount,
  IsKeyId,
  IsList,
  IsMessageHash,
  IsName,
  IsNumberList,
  IsParty,
  IsPartyList,
  IsRandomId,
  IsReason,
  IsText,
  IsTime,
  IsVersion,
  maxInputs,
  MayBeAbsent,
} from "./fields.js";

/** Maximum number of evidence hashes in a result or a misbehaviour report. */
export const maxEvidence = 64;

/** Format version of session events. Version 1 had no hash chain. */
export const sessionEventVersion = 2;

/**
 * Common fields of session events. `n` and `prev` form a hash chain, which reveals dropped or reordered events.
 */
class SessionEvent {
  @IsVersion(sessionEventVersion) readonly version: number = sessionEventVersion;
  @IsName() readonly client!: string;
  @IsRandomId() readonly session!: string;
  @IsTime() readonly time!: string;
  @IsCount() readonly n!: number;
  @IsMessageHash() readonly prev!: string;
}

/** Common fields of node events. `n` and `prev` form the node's hash chain. */
class NodeEvent {
  @IsVersion() readonly version: number = formatVersion;
  @IsName() readonly node!: string;
  @IsTime() readonly time!: string;
  @IsCount() readonly n!: number;
  @IsMessageHash() readonly prev!: string;
}

/** First event of a session. */
export class SessionOpened extends SessionEvent {
  @Equals("session-opened") readonly type = "session-opened";
  @IsName() readonly token!: string;
  /** Program and process id, as reported by the application. */
  @IsText(200) readonly application!: string;
}

/** Last event of a session: how many requests it published. */
export class SessionClosed extends SessionEvent {
  @Equals("session-closed") readonly type = "session-closed";
  @IsCount() readonly requests!: number;
}

/** Closes a request and its escalations, and records the signatures and the quorum. */
export class SigningResult extends SessionEvent {
  @Equals("result") readonly type = "result";
  /** The first attempt's request. */
  @IsRandomId() readonly rid!: string;
  @IsKeyId() readonly key!: string;
  @IsCount() readonly epoch!: number;
  /** Indices of the parties whose shares were combined. The same for every input. */
  @IsPartyList() readonly quorum!: number[];
  /** One signature per input, base64url. */
  @IsNumberList(maxInputs) readonly signatures!: string[];
  /**
   * Nodes that the client blamed for this request or its escalations: culprits with proof, suspects without.
   */
  @MayBeAbsent() @IsList(/^[A-Za-z0-9_-]{1,64}$/, 1, 32, 64) readonly culprits?: string[];
  @MayBeAbsent() @IsList(/^[A-Za-z0-9_-]{1,64}$/, 1, 32, 64) readonly suspects?: string[];
  /** Hashes of the evidence. The `misbehaviour` events carry the messages themselves. */
  @MayBeAbsent() @IsList(/^[0-9a-f]{64}$/, 1, maxEvidence, 64) readonly evidence?: string[];
  /** The time from first publication to valid signatures. */
  @IsCount() readonly elapsedMs!: number;
}

/** Closes a request that ended without signatures. */
export class SigningFailure extends SessionEvent {
  @Equals("failure") readonly type = "failure";
  @IsRandomId() readonly rid!: string;
  @IsKeyId() readonly key!: string;
  @Matches(/^ERR_[A-Z_]{1,60}$/) readonly code!: string;
  @IsReason() readonly reason!: string;
}

/** A node has started. `boot` is a nonce that identifies this run of the process. */
export class NodeStarted extends NodeEvent {
  @Equals("node-started") readonly type = "node-started";
  @IsRandomId() readonly boot!: string;
}

/** A node continues although it has lost its journal or other state. */
export class NodeRecovered extends NodeEvent {
  @Equals("node-recovered") readonly type = "node-recovered";
  @IsReason() readonly reason!: string;
}

/** Messages that a node ignored since the last such event, counted by code. */
export class NodeIgnored extends NodeEvent {
  @Equals("ignored") readonly type = "ignored";
  /** Each element is "CODE count". */
  @IsList(/^ERR_[A-Z_]{1,60} \d{1,15}$/, 1, 64, 80) readonly counts!: string[];
}

/**
 * "culprit": proven by the messages that the event carries. "suspect": observed, but not provable. "withdrawn":
 * the client retracts an earlier suspicion.
 */
const blameVerdicts = ["culprit", "suspect", "withdrawn"] as const;
export type BlameVerdict = (typeof blameVerdicts)[number];

/** A client's report that a node misbehaved. Readers trust it only as far as its messages prove it. */
export class Misbehaviour {
  @IsVersion() readonly version: number = formatVersion;
  @Equals("misbehaviour") readonly type = "misbehaviour";
  @IsName() readonly client!: string;
  @IsName() readonly node!: string;
  @IsIn(blameVerdicts) readonly verdict!: BlameVerdict;
  /** The kind of misbehaviour, such as "wrong-share" or "not-stored". See docs/reference/formats.md. */
  @Matches(/^[a-z-]{1,40}$/) readonly code!: string;
  /** A human-readable sentence. */
  @IsReason() readonly text!: string;
  @MayBeAbsent() @IsParty() readonly party?: number;
  @MayBeAbsent() @IsKeyId() readonly key?: string;
  /** The request concerned, if any. */
  @MayBeAbsent() @IsRandomId() readonly rid?: string;
  /** Hashes of the node's incriminating messages or, if the node was silent, of the unanswered request. */
  @MayBeAbsent() @IsList(/^[0-9a-f]{64}$/, 1, maxEvidence, 64) readonly evidence?: string[];
  /** The messages themselves, if they fit, so that anyone can verify them. */
  @MayBeAbsent() @IsCarriedList() readonly messages?: CarriedMessage[];
  @IsTime() readonly time!: string;
}

/** An operator clears a node, which settles all earlier reports about it. */
export class NodeCleared {
  @IsVersion() readonly version: number = formatVersion;
  @Equals("node-cleared") readonly type = "node-cleared";
  @IsName() readonly operator!: string;
  @IsName() readonly node!: string;
  @MayBeAbsent() @IsReason() readonly reason?: string;
  @IsTime() readonly time!: string;
}

/**
 * An operator removes exported messages. The event is published first, so it also covers an interrupted
 * rotation.
 */
export class Rotated {
  @IsVersion() readonly version: number = formatVersion;
  @Equals("rotated") readonly type = "rotated";
  @IsName() readonly operator!: string;
  /**
   * Each element is "STREAM NUMBER LAST": entries up to NUMBER are removed, and the export has those up to
   * LAST. The stream grows meanwhile, so entries after NUMBER may be removed too, but none after LAST.
   */
  @IsList(/^THSM_(REQ|SHARE|AUDIT) [1-9]\d{0,14} [1-9]\d{0,14}$/, 1, 3, 60)
  readonly letGo!: string[];
  /** SHA-256 of the export's manifest.json, which has the digests of its streams. */
  @IsMessageHash() readonly manifest!: string;
  @IsTime() readonly time!: string;
}

/** A signed note with the Merkle root of the first `size` requests, as the node has seen them. */
export class NodeCheckpoint extends NodeEvent {
  @Equals("checkpoint") readonly type = "checkpoint";
  @IsCount() readonly size!: number;
  /** C2SP tlog-checkpoint with the node's signature line. */
  @IsText(1000) readonly note!: string;
}

/**
 * A checkpoint with the roots of its full subtrees, from which others continue after eviction. It has its own type,
 * because release 0.3.0 rejects a further field in a `checkpoint`, and the origin of a restarted tree.
 */
export class NodeTree extends NodeEvent {
  @Equals("checkpoint-tree") readonly type = "checkpoint-tree";
  @IsCount() readonly size!: number;
  @IsText(1000) readonly note!: string;
  @IsList(/^[0-9a-f]{64}$/, 1, 53, 64) readonly subtrees!: string[];
}

export function isCheckpoint(event: AuditEvent): event is NodeCheckpoint | NodeTree {
  return event.type === "checkpoint" || event.type === "checkpoint-tree";
}

/** An entry of THSM_REQ has changed, so the node stops signing checkpoints. */
export class NodeInconsistent extends NodeEvent {
  @Equals("inconsistent") readonly type = "inconsistent";
  /** The entry that changed. */
  @IsCount() readonly seq!: number;
  @IsReason() readonly reason!: string;
}

export type AuditEvent =
  | SessionOpened
  | SessionClosed
  | SigningResult
  | SigningFailure
  | NodeStarted
  | NodeRecovered
  | NodeIgnored
  | Misbehaviour
  | NodeCleared
  | Rotated
  | NodeCheckpoint
  | NodeTree
  | NodeInconsistent;

export const auditEvents: {
  readonly [T in AuditEvent["type"]]: new () => Extract<AuditEvent, { type: T }>;
} = {
  "session-opened": SessionOpened,
  "session-closed": SessionClosed,
  result: SigningResult,
  failure: SigningFailure,
  "node-started": NodeStarted,
  "node-recovered": NodeRecovered,
  ignored: NodeIgnored,
  misbehaviour: Misbehaviour,
  "node-cleared": NodeCleared,
  rotated: Rotated,
  checkpoint: NodeCheckpoint,
  "checkpoint-tree": NodeTree,
  inconsistent: NodeInconsistent,
};
