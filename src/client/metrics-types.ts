/** @module The result of `HsmClient.figures`. */
import type { HsmErrorCode } from "../base/errors.js";
import type { Histogram } from "../base/metrics/measures.js";
import type { NodeSeen } from "./signing/node-health.js";
import type { KeyMargin } from "./keys/margins.js";

/** A snapshot of a client's metrics. */
export interface ClientFigures {
  readonly client: string;
  /** The software version. */
  readonly software: string;
  readonly isConnected: boolean;
  /**
   * The expiry times of the client's certificate and its CA, in milliseconds since 1970. Empty
   * without TLS.
   */
  readonly certificateEnds: Readonly<Record<string, number>>;
  /** Undefined until the client has connected to NATS for the first time. */
  readonly signing: SigningFigures | undefined;
}

/** Metrics of sign and decrypt calls, and the health of the nodes as this client sees it. */
export interface SigningFigures {
  /** The number of calls in progress. */
  readonly underWay: number;
  /** The durations of successful calls. */
  readonly calls: Histogram;
  /** The number of failed calls, by error code. */
  readonly failures: ReadonlyMap<HsmErrorCode, number>;
  /** The durations of the stages of a call: collecting valid shares, and recording the result. */
  readonly stages: Readonly<Record<"nodes" | "record", Histogram>>;
  readonly nodes: readonly BlamedNode[];
  /**
   * How many more node failures every key tolerates. A negative value is the number
   * of missing nodes. Undefined if there is no key.
   */
  readonly spareNodes: number | undefined;
  /** The margin of each active key of all tokens. It is computed when read, which is slow with thousands of keys. */
  readonly margins: readonly KeyMargin[];
  /** The lowest margins, of at most 100 keys. */
  readonly weakestKeys: readonly KeyMargin[];
  /** The number of active keys of which a retired node holds a share. */
  readonly keysOnRetiredNodes: number;
  /** The number of keys that were destroyed and not revived, without session keys. */
  readonly destroyedKeys: number;
  /** The nodes whose cluster.toml differs from this client's. */
  readonly differingNodes: readonly string[];
  /** The number of active keys of all tokens, by epoch. */
  readonly epochs: ReadonlyMap<number, number>;
  /** The number of messages rejected because they were not valid answers, by error code. */
  readonly refused: ReadonlyMap<string, number>;
  /** The number of messages in the outbox that NATS has not stored yet. */
  readonly unstored: number;
}

interface BlamedNode extends NodeSeen {
  /** The node is proven to have misbehaved, and is used only if there is no quorum without it. */
  readonly isCulprit: boolean;
  readonly isAvoided: boolean;
}
