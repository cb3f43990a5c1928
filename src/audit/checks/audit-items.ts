/** @module The output of an audit: messages, signings and findings as it runs, and a summary at the end. */
import type { AuditEvent } from "../../streams/wire/audit-events.js";
import type { StoredMessage } from "../../streams/wire/envelope.js";
import type { KeyEvent } from "../../streams/wire/keys.js";
import type { TokenObjectEvent } from "../../streams/wire/objects.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import type { ChainEnd } from "./chain.js";
import type { Finding, FindingCode } from "./findings.js";
import type { SigningAssessment } from "../../keys/evidence/recombine.js";
import type { Signing } from "./signing-record.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import type { ClusterEvent } from "../../streams/wire/cluster-events.js";

/** A verified message and its stream. */
export interface AuditedEvent {
  readonly stream: KeptStream;
  readonly message: StoredMessage;
  /** Undefined for an event type of a later version. */
  readonly body:
    | SignRequest
    | ShareMessage
    | KeyEvent
    | ClusterEvent
    | TokenObjectEvent
    | AuditEvent
    | undefined;
  /**
   * Set for a dealing, a later dealing's activation or a new label that the life-cycle rules refused or ignored.
   * @internal
   */
  hadNoEffect?: true;
}

/** A message, a signing with its verdict, or a finding. */
export type AuditItem =
  | { readonly type: "event"; readonly event: AuditedEvent }
  | {
      readonly type: "signing";
      readonly signing: Signing;
      readonly verdict: SigningAssessment | undefined;
    }
  | { readonly type: "finding"; readonly finding: Finding };

export interface VerifyProgress {
  readonly done: number;
  readonly total: number;
}

/** Where a node's chain ends. */
export interface ChainHead extends ChainEnd {
  readonly node: string;
}

/** The audit of an archive on which an answer relies, and the last segment that it read. */
export interface Reliance {
  readonly time: string;
  readonly segment: number;
}

/** The totals of an audit. */
export interface AuditSummary {
  /** Entries of each stream, and its first and last sequence number. */
  readonly streams: Readonly<Record<KeptStream, { messages: number; first: number; last: number }>>;
  readonly keys: number;
  readonly sessions: number;
  readonly requests: number;
  readonly results: number;
  /** Signatures that verify under their key. */
  readonly signaturesValid: number;
  /** How many of those are decryptions, which the audit verifies like signatures. Absent if none. */
  readonly decryptionsValid?: number;
  /** Signatures recombined from the recorded shares. */
  readonly signaturesRecombined: number;
  /** Messages stored again with the same bytes: harmless. */
  readonly repeats: number;
  /** Findings deferred to the next audit, because the missing message may have been in flight. */
  readonly inFlight: number;
  /** The requests that `--since`, `--until`, `--session` and `--key` select. Absent without these. */
  readonly selected?: number;
  /** Findings that the scope leaves out. */
  readonly outOfScope: number;
  /** Checks skipped because they need entries that were purged, trimmed or evicted. */
  readonly notJudged: number;
  /** Inputs whose signatures were not verified, because they are out of scope or use an unknown scheme. */
  readonly notVerified: number;
  /** Inputs whose signatures an earlier audit verified, according to its bookmark. */
  readonly verifiedBefore: number;
  /** Set if only the entries that a question needs were read, and are counted. */
  readonly earlier?: Reliance;
  readonly chainHeads: readonly ChainHead[];
  readonly findings: number;
  readonly notes: number;
  readonly byCode: Readonly<Partial<Record<FindingCode, number>>>;
  readonly durationMs: number;
}
