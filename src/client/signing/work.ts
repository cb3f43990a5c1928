/** @module The input, context and outcome of a signing run. */
import type { Cluster } from "../../identity/cluster.js";
import type { Logger } from "../../log.js";
import type { Combined, ThresholdKey } from "../../scheme/index.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { RequestKind, SignRequest } from "../../streams/wire/requests.js";
import type { BlameBook } from "../blame/blame-book.js";
import type { Collector } from "./collector.js";
import type { NodeHealth } from "./node-health.js";
import type { Written } from "../../streams/wire/written.js";

/** What to sign, ready to be put in a request. */
export interface Work {
  readonly kind: RequestKind;
  readonly record: KeyRecord;
  readonly key: ThresholdKey;
  readonly encoding: string;
  readonly hash: string | undefined;
  readonly inputs: readonly Uint8Array[];
  /** For a key that needs them: one per input. */
  readonly preimages?: readonly Uint8Array[] | undefined;
  /** For PSS: one per input. */
  readonly salts: readonly Uint8Array[] | undefined;
  readonly encoded: readonly Uint8Array[];
  readonly deadlineMs: number;
}

/** The fields of a request, without those that the session adds. */
export type RequestFields = Written<SignRequest, "version" | "client" | "session" | "seq">;

/** The fields that describe the key and the inputs. */
export type RequestTerms = Omit<
  RequestFields,
  "kind" | "rid" | "parties" | "expires" | "attempt" | "of"
>;

/** What a run needs of its session. */
export interface RunContext {
  readonly cluster: Cluster;
  readonly session: string;
  readonly collector: Collector;
  readonly health: NodeHealth;
  readonly log: Logger;
  /** Fires when the session closes. */
  readonly signal: AbortSignal;
  readonly book: BlameBook;
  /** Publishes a request with the session's next number, or throws. `stored` resolves once it is stored. */
  readonly publish: (fields: RequestFields, deadlineMs: number) => SentRequest;
  /** Set if the first request waits to be published together with those of other runs. */
  readonly together?:
    | {
        readonly rank: NodeHealth["rank"];
        readonly publish: (fields: RequestFields) => Promise<SentRequest>;
      }
    | undefined;
}

export interface SentRequest {
  readonly message: SignedMessage;
  readonly stored: Promise<unknown>;
}

export interface Outcome extends Combined {
  /** The ID of the first request, which identifies the run in its `result` event. */
  readonly rid: string;
  readonly elapsedMs: number;
}
