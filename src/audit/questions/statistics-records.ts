/** @module The record types of `Statistics`, for the HTML and JSON reports. */
import type { Misbehaviour } from "../../streams/wire/audit-events.js";
import type { KeyEvent } from "../../streams/wire/keys.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import type { Proposal } from "../../streams/wire/key-event.js";

/** What is counted of keys and applications alike. */
export interface SigningCounts {
  /** Applications' requests. All attempts of a request count as one. */
  requests: number;
  /** Signatures that verify. */
  signatures: number;
  decryptions: number;
  failed: number;
}

/** `client` has proposed the key. */
export interface KeyStatistics
  extends SigningCounts, Pick<Proposal, "key" | "client" | "token" | "algorithm" | "threshold"> {
  /** Its latest label. */
  label: string;
  /** The modulus size of an RSA key. */
  readonly bits: number;
  /** Nodes; party i is the i-th. */
  readonly parties: readonly string[];
  /** Its life cycle, with one record per event type. */
  readonly life: Map<KeyEvent["type"], KeyStep>;
}

/** The recorded events of one type. Unauthorised ones are included, and also reported as findings. */
export interface KeyStep {
  readonly by: Set<string>;
  /** The time of the newest event, by its sender's clock. */
  time: string;
  /** The newest event's entry in THSM_KEY. */
  seq: number;
}

export interface ApplicationStatistics extends SigningCounts {
  readonly client: string;
  /** The name that the application reported, without its process id. */
  readonly application: string;
  sessions: number;
}

/** The requests of one application for one key. */
export interface UseStatistics extends SigningCounts {
  readonly key: string;
  readonly client: string;
  /** Unknown if the audit has not read the event that opened the session. */
  readonly application: string | undefined;
  /** When the first and the last request ended, by the client's clock. */
  first: string;
  last: string;
}

export interface NodeStatistics {
  readonly node: string;
  /** Attempts that were addressed to it. */
  asked: number;
  answered: number;
  refused: number;
  /** Signatures with its share in them. */
  combined: number;
  starts: number;
}

/** Clients' reports on nodes, grouped by client, node, verdict and code. */
export interface BlameStatistics extends Pick<
  Misbehaviour,
  "node" | "client" | "verdict" | "code"
> {
  count: number;
  /** Entries of THSM_AUDIT. */
  readonly first: number;
  last: number;
  /** The text of the newest report. */
  text: string;
}

/** A node's refusals or a client's failures with one error code. */
export interface CodeStatistics {
  readonly by: string;
  readonly code: string;
  count: number;
  /** The entry of the newest occurrence, which `text` also describes. */
  seq: number;
  text: string;
}

export interface HourStatistics {
  readonly startMs: number;
  /** By the clients' clocks. */
  signatures: number;
  /** Bytes of messages, by the server's clock. */
  readonly bytes: Record<KeptStream, number>;
}

/** An operator's clearance of a node. */
export interface Clearing {
  readonly node: string;
  readonly operator: string;
  readonly time: string;
  readonly reason: string;
  readonly seq: number;
}
