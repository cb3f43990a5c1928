/**
 * @module What a stream answers to a message, by nats-server 2.9 and later. Some refusals are about the message, most
 * about a server that has just lost its leader, its disk or its breath, while the next one would take the same bytes.
 */
import type { Msg } from "nats";
import { isFound } from "./replies.js";

export type Ack = Taken | NotTaken;

export interface Taken {
  readonly stream: string;
  readonly seq: number;
}

export interface NotTaken {
  readonly refusal:
    /** The stream may take the message when it is asked again. */
    | "passing"
    /** An earlier try of the same message is on its way into the stream, or was lost on it. */
    | "in process"
    /** The server has no room. The stream may get another leader, which has. */
    | "no room"
    /** The stream has reached the limit that its operator gave it. */
    | "full"
    /** Write-once, and something is there. */
    | "occupied"
    | "final";
  readonly reason: string;
}

// Numbers of errors.json of nats-server.
const accountFull = 10002;
const noRoom: ReadonlySet<number> = new Set([10023, 10028, 10047]);
const storeFailed = 10077;
const duplicateInProcess = 10158;
// Of HTTP.
const tooManyRequests = 429;
const unavailable = 503;

/** Undefined for what is no acknowledgement. */
export function readAck(reply: Msg): Ack | undefined {
  // Any member can have NATS deliver a stored message to a reply subject that it has seen. Newer servers can omit this
  // header on request, so the main defence is the publisher's random reply subject.
  if (isFound(reply)) return undefined;
  const status = reply.headers?.code ?? 0;
  // Nobody listens: the stream is being created, or elects its leader.
  if (status === unavailable) return { refusal: "passing", reason: "no leader, or no such stream" };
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
  // So do servers until 2.10 call a repeat of what they have not stored yet, or have lost.
  return { refusal: "in process", reason: "duplicate without a sequence number" };
}

function refusalOf(number: number, status: number, reason: string): NotTaken["refusal"] {
  if (number === duplicateInProcess) return "in process";
  if (number === accountFull) return "full";
  if (noRoom.has(number)) return "no room";
  if (number === storeFailed) return storeRefusal(reason);
  return status >= 400 && status < 500 && status !== tooManyRequests ? "final" : "passing";
}

/** One number for all that a store says; only the text tells it apart. */
function storeRefusal(reason: string): NotTaken["refusal"] {
  if (reason.includes("per subject")) return "occupied";
  if (reason.includes("maximum")) return "full";
  if (/message too? large/.test(reason)) return "final";
  return reason.includes("space left") ? "no room" : "passing";
}
