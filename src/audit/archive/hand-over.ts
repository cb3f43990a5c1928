/** @module Hands a receipt to the agents, and waits until THSM_KEY has it. */
import { setTimeout as delay } from "node:timers/promises";
import { storedBytes } from "../../streams/topics/entry-sizes.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { handOverSubject } from "../../streams/topics/receipts.js";
import { messageHeaders } from "../../streams/connection/headers.js";
import type { Archiver } from "./append.js";
import type { Segment } from "./segment.js";

const pollMs = 200;

/**
 * "deferred": the agents' rate limit would refuse it now. "no-room": THSM_KEY is full, so an agent trims without storing it.
 * A later run hands over every receipt that is not stored.
 */
export type HandOver = "stored" | "deferred" | "no-room" | "unanswered";

export async function handOver(
  { auditor, connection, reader, receipts }: Archiver,
  { receipt, message }: Segment,
  timeoutMs: number,
): Promise<HandOver> {
  const deadline = performance.now() + timeoutMs;
  while ((await receipts.update()).isNew(receipt)) {
    if (!(await receipts.isWithinRate(receipt, Date.now()))) return "deferred";
    connection.publish(handOverSubject(auditor), message.payload, {
      headers: messageHeaders(message),
    });
    if (performance.now() > deadline) {
      const { bytes = 0, maxBytes = 0 } = (await reader.state(streamNames.keys))?.usage ?? {};
      return maxBytes > 0 && bytes + storedBytes(message) > maxBytes ? "no-room" : "unanswered";
    }
    await delay(pollMs);
  }
  return "stored";
}
