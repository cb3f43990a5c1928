/** @module One signing, joined from the streams: a request's attempts, the answers and the closing event. */
import type { PartyShares } from "../../keys/evidence/signing-job.js";
import type { SigningFailure, SigningResult } from "../../streams/wire/audit-events.js";
import type { StoredMessage } from "../../streams/wire/envelope.js";
import type { SignRequest } from "../../streams/wire/requests.js";

/** Enough to find a message again. */
type MessageReference = Pick<StoredMessage, "seq" | "hash">;

export interface AuditedAttempt extends MessageReference {
  /** Its key in the map of attempts. */
  readonly name: string;
  readonly body: SignRequest;
  /** As in `SignedMessage`. */
  readonly whole?: string | undefined;
  /** By the server's clock. */
  readonly stored: string;
  readonly signing: Signing;
  /** The last token of its subject. Answers must use the same one, because the client reads them there. */
  readonly seat: string;
  /**
   * The nodes that answered or refused → the entry of the request copy that they refused as expired, or 0 for
   * any other answer. A node may still answer another copy in time.
   */
  readonly answered: Map<string, number>;
}

interface AuditedAnswer extends PartyShares, MessageReference {
  readonly node: string;
  /** The receipts of the round messages, copied from the answer. */
  readonly heard?: readonly string[] | undefined;
}

export interface Closing extends MessageReference {
  readonly body: SigningResult | SigningFailure;
}

export interface Signing {
  /** The request of the first attempt, its entry in THSM_REQ, and its time by the server's clock. */
  readonly request: SignRequest;
  readonly seq: number;
  readonly stored: string;
  readonly attempts: AuditedAttempt[];
  /** The first usable answer of each party. */
  readonly answers: AuditedAnswer[];
  closing?: Closing;
  /** Whether it is in the queue of complete signings. */
  queued: boolean;
  /** Whether it is final and has been passed on for verification. */
  settled: boolean;
}
