/** @module What the audit log shows about one statement. */
import type { Approver, Statement } from "../../keys/ceremony/statement.js";
import type { StatementState } from "../../keys/statement-record.js";

/** An entry of THSM_KEY, with its sender's time. */
export interface Delivery {
  readonly client: string;
  readonly time: string;
  readonly seq: number;
}

/** An approval or a veto. */
export interface ApproverSignature extends Approver, Delivery {
  /** As `ssh-keygen -Y sign` writes it. */
  readonly signature: string;
}

/** A valid signature of an RRset that the statement covers. */
export interface CeremonyRrsig {
  readonly type: string;
  /** Unix seconds. */
  readonly inception: number;
  readonly expiration: number;
  /** The signed data (RFC 4034 §3.1.8.1) and the signature, base64. */
  readonly data: string;
  readonly signature: string;
  readonly client: string;
  readonly session: string;
  readonly rid: string;
  /** The request's entry in THSM_REQ. */
  readonly seq: number;
  readonly time: string;
  /** The nodes that answered with shares. */
  readonly nodes: readonly string[];
}

/** The delivery is that of the submission, or else of the first veto. */
export interface Transcript extends Delivery {
  readonly id: string;
  readonly label: string;
  readonly text: string;
  readonly statement: Statement;
  readonly state: StatementState | "not-submitted";
  /** The guard under which it was written. Undefined for a first guard. */
  readonly guard: { readonly id: string; readonly text: string } | undefined;
  /** Those of that guard, and those that the statement adds. */
  readonly approvers: readonly Approver[];
  readonly approvals: readonly ApproverSignature[];
  readonly vetoes: readonly ApproverSignature[];
  /** The nodes that have stored this guard, and those that have stored the veto. */
  readonly bound: readonly string[];
  readonly closed: readonly string[];
  readonly rrsigs: readonly CeremonyRrsig[];
  /** How many further RRSIGs the list leaves out. */
  readonly omitted: number;
}
