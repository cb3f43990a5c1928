/** @module The stable codes and severities of audit findings. `advice.ts` explains each code. */
import type { KeptStream, StreamName } from "../../streams/wire/subjects.js";

/** "finding": honest members and servers do not produce this. "note": for information. */
export type Severity = "finding" | "note";

/** Code → severity. A code is never renamed: programs and runbooks match on it. */
export const severities = {
  AUDIT_BAD_SIGNATURE: "finding",
  AUDIT_UNKNOWN_SENDER: "finding",
  AUDIT_BAD_MESSAGE: "finding",
  AUDIT_UNKNOWN_EVENT: "note",
  AUDIT_SEQUENCE_GAP: "finding",
  AUDIT_EVICTED: "finding",
  AUDIT_NOT_READ: "note",
  AUDIT_OVERTAKEN: "finding",
  AUDIT_ROLLED_BACK: "finding",
  AUDIT_EXPORT_DAMAGED: "finding",

  AUDIT_SESSION_NOT_OPENED: "finding",
  AUDIT_SESSION_GAP: "finding",
  AUDIT_SESSION_DUPLICATE: "finding",
  AUDIT_SESSION_WRONG_TOKEN: "finding",
  AUDIT_SESSION_OPEN: "note",
  AUDIT_SESSION_OUTAGE: "note",

  AUDIT_CHAIN_GAP: "finding",
  AUDIT_CHAIN_FORK: "finding",
  AUDIT_CHAIN_BROKEN: "finding",
  AUDIT_CHAIN_ORDER: "note",

  AUDIT_REQUEST_DUPLICATE: "finding",
  AUDIT_REQUEST_WRONG_ATTEMPT: "finding",
  AUDIT_REQUEST_UNKNOWN_KEY: "note",
  AUDIT_REQUEST_WITHOUT_RESULT: "note",

  AUDIT_CHECKPOINT_BAD: "finding",
  AUDIT_CHECKPOINT_WRONG_ROOT: "finding",
  AUDIT_CHECKPOINT_BEYOND_STREAM: "finding",
  AUDIT_CHECKPOINT_NOT_RECORDED: "finding",
  AUDIT_CHECKPOINT_NOT_COMPARED: "note",
  AUDIT_CHECKPOINT_RESTARTED: "note",
  AUDIT_NODE_INCONSISTENT: "finding",

  AUDIT_SHARE_WITHOUT_REQUEST: "finding",
  AUDIT_SHARE_WRONG_REQUEST_HASH: "finding",
  AUDIT_SHARE_WRONG_TERMS: "finding",
  AUDIT_SHARE_NOT_ASKED: "finding",
  AUDIT_SHARE_WRONG_PARTY: "finding",
  AUDIT_SHARE_AFTER_EXPIRY: "finding",
  AUDIT_SHARE_DUPLICATE: "finding",
  AUDIT_SHARE_NOT_JUDGED: "note",
  AUDIT_SHARE_AGAINST_POLICY: "finding",
  AUDIT_SHARE_NOT_APPROVED: "finding",
  AUDIT_SHARE_AFTER_ERASED: "finding",
  AUDIT_SIGNED_WITH_INACTIVE_KEY: "finding",
  AUDIT_WRONG_SHARE: "finding",
  AUDIT_SUSPECT_SHARE: "finding",
  AUDIT_WRONG_PROOF: "finding",
  AUDIT_FALSE_WORDS: "finding",

  AUDIT_RESULT_WITHOUT_REQUEST: "finding",
  AUDIT_RESULT_WITHOUT_QUORUM: "finding",
  AUDIT_RESULT_WRONG_SIGNATURE: "finding",
  AUDIT_RESULT_WRONG_TERMS: "finding",
  AUDIT_RESULT_DUPLICATE: "finding",
  AUDIT_RESULT_NOT_JUDGED: "finding",
  AUDIT_RESULT_FALSE_BLAME: "finding",

  AUDIT_NODE_CULPRIT: "finding",
  AUDIT_NODE_SUSPECT: "note",
  AUDIT_FALSE_BLAME: "finding",
  AUDIT_NODE_CLEARED: "note",
  AUDIT_NODE_RECOVERED: "note",
  AUDIT_ROTATED: "note",
  AUDIT_ARCHIVED: "note",
  AUDIT_TRIMMED: "note",
  AUDIT_ARCHIVE_DAMAGED: "finding",
  AUDIT_ARCHIVE_DIVERGED: "finding",
  AUDIT_ACKNOWLEDGED: "note",

  AUDIT_ROSTER_CHANGED: "note",
  AUDIT_ROSTER_BY_HAND: "note",
  AUDIT_ROSTER_INVALID: "finding",

  AUDIT_KEY_EVENT_ILLEGAL: "finding",
  AUDIT_KEY_UNTESTED: "finding",
  AUDIT_KEY_EVENT_REPEATED: "note",
  AUDIT_SHARES_RELEASED_UNUSED: "note",

  AUDIT_KSK_UNEXPLAINED: "finding",
  AUDIT_KSK_UNCHECKED: "finding",
  AUDIT_KSK_VALIDITY: "finding",
  AUDIT_KSK_GAP: "finding",
  AUDIT_KSK_UNKNOWN_KEY: "finding",
} as const;

export type FindingCode = keyof typeof severities;

/** `seq[0]` is the message that shows the problem. Further entries are the messages that it contradicts. */
export interface FindingFacts {
  readonly code: FindingCode;
  readonly stream: StreamName;
  readonly seq: readonly number[];
  /** One sentence for a person. */
  readonly text: string;
  /** Replaces `text` in the finding's id, if the text varies between audits or fits other findings too. */
  readonly basis?: string;
  readonly node?: string;
  readonly client?: string;
  readonly key?: string;
  readonly rid?: string;
  readonly session?: string;
  /** The time of the message concerned, by its sender's clock. */
  readonly time?: string;
  /** For `AUDIT_EVICTED`: the lost entries, and the storage times between which they lie. */
  readonly gap?: {
    readonly ranges: readonly { stream: KeptStream; first: number; last: number }[];
    readonly since?: string;
    readonly until: string;
  };
}

/** Where a missing message would be: in one of these streams, between these entries and about these storage times. */
export interface Lack {
  readonly streams: readonly KeptStream[];
  readonly after?: number;
  readonly before?: number;
  readonly since?: string | undefined;
  readonly until?: string | undefined;
}

export function lackAt(time: string | undefined, ...streams: KeptStream[]): Lack {
  return { streams, since: time, until: time };
}

export interface Finding extends FindingFacts {
  readonly severity: Severity;
  /** Set for `AUDIT_ACKNOWLEDGED`. `code` is that of the original finding. */
  readonly acknowledged?: { code: FindingCode; auditor: string; time: string; reason: string };
}

/** Receives the findings of a check. One with `lack` is dropped if that message can have been evicted. */
export type Reporter = (facts: FindingFacts, lack?: Lack) => void;

/** Codes for a missing message of a stream that rotations purge. THSM_KEY is never purged. */
const purgeable: readonly FindingCode[] = [
  "AUDIT_CHAIN_GAP",
  "AUDIT_SESSION_NOT_OPENED",
  "AUDIT_SESSION_GAP",
  "AUDIT_REQUEST_WRONG_ATTEMPT",
  "AUDIT_SHARE_WITHOUT_REQUEST",
  "AUDIT_RESULT_WITHOUT_REQUEST",
  "AUDIT_RESULT_WITHOUT_QUORUM",
  "AUDIT_RESULT_FALSE_BLAME",
  "AUDIT_KEY_UNTESTED",
];

/**
 * Codes for a missing message that another one depends on. In a live cluster, the missing message may be
 * stored just after the audit read the bounds: see `StreamBounds.settled`.
 */
const absences: ReadonlySet<FindingCode> = new Set<FindingCode>([
  ...purgeable,
  "AUDIT_CHECKPOINT_BEYOND_STREAM",
  "AUDIT_SIGNED_WITH_INACTIVE_KEY",
  "AUDIT_SHARE_NOT_APPROVED",
]);

export function isAbsence(code: FindingCode): boolean {
  return absences.has(code);
}

export function mayBeDueToRotation(code: FindingCode): boolean {
  return purgeable.includes(code) || code === "AUDIT_CHECKPOINT_WRONG_ROOT";
}

/** Whether a report that omits notes still lists this. */
export function isReported({ severity, acknowledged }: Finding): boolean {
  return severity === "finding" || acknowledged !== undefined;
}

export function toFinding(facts: FindingFacts): Finding {
  return { severity: severities[facts.code], ...facts };
}
