/** @module What the server's answers to a direct get, and to a question about a stream, say. */
import type { Msg } from "nats";
import { HsmError } from "../errors.js";
import { assembleMessage, signatureOf, type StoredMessage } from "./envelope.js";
import type { Room } from "./room.js";
import { parseSubject, type StreamName } from "./subjects.js";

/**
 * What is stored at a sequence number: a message, or bytes that are not one of ours. Never reword the error of `junk`:
 * bookmarks hash its message and exports store it, so other wording would look like an altered audit log.
 */
export type Entry =
  | { readonly seq: number; readonly message: StoredMessage }
  | { readonly seq: number; readonly junk: HsmError };

/** A stream as a whole, by the server's word. */
export interface StreamState {
  /** When it was made; another time means another stream of the same name. */
  readonly created: string;
  readonly first: number;
  readonly last: number;
  /** Each subject has one message, for ever. */
  readonly isWriteOnce?: boolean;
  readonly room?: Room;
}

/** Of JetStream's API: there is no such stream. */
const streamNotFound = 10059;
const tooManyRequests = 429;

/** The server puts a sequence number on all that it found, and on nothing else. */
export function isFound(reply: Msg): boolean {
  return reply.headers?.has("Nats-Sequence") === true;
}

/** What a server says that cannot answer now: it has no leader, or too much to do. */
export function isPassing(reply: Msg): boolean {
  if (isFound(reply)) return false;
  const { code = 0 } = reply.headers ?? {};
  if (code !== 0) return code === tooManyRequests || code >= 500;
  try {
    const { error } = reply.json<{ error?: { code?: number } }>();
    return error?.code !== undefined && error.code >= 500;
  } catch {
    return false;
  }
}

/** Undefined for what says nothing of a stream. */
export function parseState(reply: Msg): StreamState | "none" | undefined {
  interface Info {
    created?: unknown;
    config?: { max_bytes?: unknown; max_msgs_per_subject?: unknown };
    state?: { first_seq?: unknown; last_seq?: unknown; first_ts?: unknown; bytes?: unknown };
    error?: { err_code?: unknown };
  }
  try {
    const { created, config, state, error } = reply.json<Info>();
    if (error?.err_code === streamNotFound) return "none";
    const { first_seq: first, last_seq: last, first_ts: since, bytes } = state ?? {};
    const { max_bytes: maxBytes } = config ?? {};
    const isMeasured =
      typeof bytes === "number" && typeof maxBytes === "number" && typeof since === "string";
    const room = isMeasured ? { room: { bytes, maxBytes, since } } : {};
    const isWhole =
      typeof created === "string" && typeof first === "number" && typeof last === "number";
    const isWriteOnce = config?.max_msgs_per_subject === 1;
    return isWhole ? { created, first, last, isWriteOnce, ...room } : undefined;
  } catch {
    return undefined;
  }
}

export function entryOf(stream: StreamName, reply: Msg | undefined): Entry | undefined {
  if (reply === undefined) return undefined;
  try {
    const message = storedFromHeaders(stream, reply);
    return { seq: message.seq, message };
  } catch (error) {
    if (!(error instanceof HsmError)) throw error;
    return { seq: sequenceOf(reply), junk: error };
  }
}

function storedFromHeaders(stream: StreamName, reply: Msg): StoredMessage {
  const from = reply.headers?.last("Nats-Stream");
  if (from !== stream) {
    throw new HsmError("ERR_BROKER", `expected a message of ${stream}, got one of ${from}`);
  }
  const subject = reply.headers?.last("Nats-Subject") ?? "";
  parseSubject(subject);
  const signed = assembleMessage(stream, subject, reply.data, signatureOf(reply.headers));
  const time = reply.headers?.last("Nats-Time-Stamp") ?? "";
  return { ...signed, seq: sequenceOf(reply), time };
}

export function sequenceOf(reply: Msg): number {
  const seq = Number(reply.headers?.last("Nats-Sequence"));
  if (!Number.isSafeInteger(seq) || seq < 1) {
    throw new HsmError("ERR_BROKER", "NATS answered without a sequence number");
  }
  return seq;
}
