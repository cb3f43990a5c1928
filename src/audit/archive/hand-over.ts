/** @module Hands a receipt to the agents, and waits until THSM_KEY has it. */
import { setTimeout as delay } from "node:timers/promises";
import { handOverSubject } from "../../streams/topics/receipts.js";
import { messageHeaders } from "../../streams/connection/headers.js";
import type { Archiver } from "./append.js";
import type { Segment } from "./segment.js";

const pollMs = 200;

/** "deferred": the agents' rate limit would refuse it now. A later run hands over every receipt that is not stored. */
export type HandOver = "stored" | "deferred" | "unanswered";

export async function handOver(
  { auditor, connection, receipts }: Archiver,
  { receipt, message }: Segment,
  timeoutMs: number,
): Promise<HandOver> {
  const deadline = performance.now() + timeoutMs;
  while ((await receipts.update()).isNew(receipt)) {
    if (!(await receipts.isWithinRate(receipt, Date.now()))) return "deferred";
    if (performance.now() > deadline) return "unanswered";
    connection.publish(handOverSubject(auditor), message.payload, {
      headers: messageHeaders(message),
    });
    await delay(pollMs);
  }
  return "stored";
}
