/** @module The input, the requests and the outcome of a signing run. */
import type { KeyRecord } from "../../keys/key-record.js";
import type { Combined, ThresholdKey } from "../../scheme/index.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import type { RequestKind, SignRequest } from "../../streams/wire/requests.js";
import type { Written } from "../../streams/wire/written.js";
import type { Slot } from "./slots.js";

/** One value to sign. */
export interface Input {
  readonly data: Uint8Array;
  /** The data in the key's encoding, which the signature must match. */
  readonly encoded: Uint8Array;
  /** Only for PSS. */
  readonly salt?: Uint8Array | undefined;
  /** Only for a key whose nodes must check it. */
  readonly preimage?: Uint8Array | undefined;
}

/** A key, and the way in which it signs. Inputs can share a batch if this is the same. */
export interface KeyUse {
  readonly record: KeyRecord;
  readonly key: ThresholdKey;
  readonly encoding: string;
  readonly hash?: string | undefined;
}

/** A batch of inputs, ready to be put in a request. */
export interface Work extends KeyUse {
  readonly kind: RequestKind;
  readonly inputs: readonly Input[];
  readonly deadlineMs: number;
}

/** The fields of a request, without those that the session adds. */
export type RequestFields = Written<SignRequest, "version" | "client" | "session" | "seq">;

/** The fields that describe the key and the inputs. */
export type RequestTerms = Omit<
  RequestFields,
  "kind" | "rid" | "parties" | "expires" | "attempt" | "of"
>;

/** A request that is on its way, or one part of a request for several keys. */
export interface PublishedRequest {
  readonly fields: RequestFields;
  readonly message: SignedMessage;
  /** Undefined if the request has a subject of its own instead of a slot. */
  readonly slot: Slot | undefined;
  /** Releases the slot. `silence` is called once the request is stored, and the slot is free when it resolves. */
  readonly leave: (silence: () => Promise<void>) => Promise<void>;
  /** Settles once the stream has it, or the deadline has passed. */
  readonly stored: Promise<unknown>;
  /** Whether the request is or may be stored. If so, the outbox makes sure that it is. */
  readonly isTaken: Promise<boolean>;
}

export interface Outcome extends Combined {
  /** The ID of the first request, which identifies the run in its `result` event. */
  readonly rid: string;
  readonly elapsedMs: number;
}
