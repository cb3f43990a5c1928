/**
 * @module Hints tell readers that a stream has a new entry. A hint has no content and proves nothing: it only makes
 * readers look before their next poll. The streams' own `republish` would do the same, but lets one malformed header
 * block crash nats-server.
 */
import { storedSubject } from "../wire/subjects.js";

/** Only these have readers that wait: key events, accusations, and the records that clear them. Receipts have none. */
const awaited = /^thsm\.v1\.(key\.(?!receipt$)|audit\.blame\.|audit\.operator\.[^.]+\.)/;

export function hintFor(subject: string): string | undefined {
  return awaited.test(subject) ? storedSubject(subject) : undefined;
}

/** The server.conf of an earlier release permits no hints, and its streams need none. Nor does it permit a daemon's pulses. */
export function isHint(subject: string): boolean {
  return subject.startsWith(storedSubject("thsm.v1.")) || subject.startsWith("thsm.v1.report.");
}
