/**
 * @module Reads the copy of a request that the leader of THSM_REQ republishes once a majority has stored it. No member
 * may publish on those subjects, but any member can name one as a reply subject, and so have NATS send a message
 * there that it has stored elsewhere with headers of its choice.
 */
import { MsgImpl, type Msg } from "nats";
import type { StoredMessage } from "./envelope.js";
import { entryOf } from "./replies.js";
import { storedSubject, streamNames } from "./subjects.js";

/** The server appends these, also in a direct get. A forged one therefore appears twice. */
const serverHeaders = ["Nats-Stream", "Nats-Subject", "Nats-Sequence"];

/** Undefined unless the server itself reports the message as an entry of THSM_REQ. */
export function republishedRequest(received: Msg): StoredMessage | undefined {
  const { reply = "", headers, subject } = received;
  // A consumer appends no headers, so all may be forged. Its deliveries always have a reply subject.
  if (reply !== "" || serverHeaders.some((name) => headers?.values(name).length !== 1))
    return undefined;
  if (!namesRequestStream(received)) return undefined;
  try {
    const entry = entryOf(streamNames.requests, received);
    if (entry === undefined || "junk" in entry) return undefined;
    return storedSubject(entry.message.subject) === subject ? entry.message : undefined;
  } catch {
    return undefined;
  }
}

/**
 * A sender can leave its last header line open, so that the server's `Nats-Stream` becomes part of that line. The decoded
 * headers then show only the sender's value. In the bytes, the server's is always the last.
 */
function namesRequestStream(received: Msg): boolean {
  if (!(received instanceof MsgImpl)) return false;
  const { _msg: frame, _rdata: bytes } = received;
  const block = Buffer.from(bytes.subarray(0, frame.hdr)).toString("latin1");
  const line = `\r\nNats-Stream: ${streamNames.requests}\r\n`;
  return block.startsWith(line, block.lastIndexOf("Nats-Stream: ") - 2);
}
