/**
 * @module Reads the copy of a request that the leader of THSM_REQ republishes once a majority has stored it. No member
 * may publish on those subjects, but any member can name one as a reply subject, and so have NATS send a message
 * there that it has stored elsewhere with headers of its choice.
 */
import type { Msg } from "nats";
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
  try {
    const entry = entryOf(streamNames.requests, received);
    if (entry === undefined || "junk" in entry) return undefined;
    // A sender can hide the first appended header, but not the subject, which only THSM_REQ captures.
    return storedSubject(entry.message.subject) === subject ? entry.message : undefined;
  } catch {
    return undefined;
  }
}
