/**
 * @module Parses JetStream publish acknowledgements (nats-server 2.9 and later). Most refusals are transient:
 * the server has lost its leader, is out of disk space or is overloaded, and another server would accept the
 * message.
 */
import type { Msg } from "nats";
import { isFound, tooManyRequests } from "./replies.js";

type Ack = StoredAck | RefusedAck;

interface StoredAck {
  readonly stream: string;
  readonly seq: number;
}

export interface RefusedAck {
  readonly refusal:
    /** The stream may accept the message on a retry. */
    | "transient"
    /** An earlier attempt with the same message is still being stored, or was lost. */
    | "in process"
    /** The server is out of space. A new stream leader may have enough. */
    | "no space"
    /** The stream has reached its configured limit. */
    | "full"
    | "final";
  readonly reason: string;
}

// Error codes from nats-server's errors.json.
const accountFull = 10002;
const noSpaceCodes: ReadonlySet<number> = new Set([10023, 10028, 10047]);
const storeFailed = 10077;
const duplicateInProcess = 10158;
// HTTP status codes.
const unavailable = 503;

/** Returns undefined if the reply is not an acknowledgement. */
export function readAck(reply: Msg): Ack | undefined {
  // Any member can have NATS deliver a stored message to a reply subject that it has seen. Newer servers can omit this
  // header on request, so the main defence is the publisher's random reply subject.
  if (isFound(reply)) return undefined;
  const status = reply.headers?.code ?? 0;
  // No responders: the stream is being created, or is electing a leader.
  if (status === unavailable)
    return { refusal: "transient", reason: "no leader, or no such stream" };
  let body;
  try {
    body = reply.json<{
      stream?: unknown;
      seq?: unknown;
      error?: { code?: number; err_code?: number; description?: string };
    }>();
  } catch {
    return undefined;
  }
  const { stream, seq, error } = body;
  if (error !== undefined) {
    const { code = status, err_code: number = 0, description: reason = "no reason given" } = error;
    return { refusal: refusalOf(number, code, reason), reason };
  }
  if (typeof stream !== "string") return undefined;
  if (typeof seq === "number" && Number.isSafeInteger(seq) && seq > 0) return { stream, seq };
  // Servers up to 2.10 reply this way to a duplicate of a message that they have not stored yet, or have lost.
  return { refusal: "in process", reason: "duplicate without a sequence number" };
}

function refusalOf(number: number, status: number, reason: string): RefusedAck["refusal"] {
  if (number === duplicateInProcess) return "in process";
  if (number === accountFull) return "full";
  if (noSpaceCodes.has(number)) return "no space";
  if (number === storeFailed) return storeRefusal(reason);
  return status >= 400 && status < 500 && status !== tooManyRequests ? "final" : "transient";
}

/** All storage errors share one code, so only the text distinguishes them. */
function storeRefusal(reason: string): RefusedAck["refusal"] {
  // An agent is about to remove this limit from a stream of release 0.1.0.
  if (reason.includes("per subject")) return "transient";
  if (reason.includes("maximum")) return "full";
  if (/message too? large/.test(reason)) return "final";
  return reason.includes("space left") ? "no space" : "transient";
}
