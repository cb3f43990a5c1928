/** @module What a member's traffic costs, and how much it may spend. The agents and the members use the same rule. */
import type { NatsConnection, Stats } from "nats";

export const unitsPerSecond = 2000;
/** Enough for a client to send its full outbox at once. */
export const burstUnits = 60_000;
const sentBytesPerUnit = 4096;
/** Less than the reply to the read of an empty entry, and more than an acknowledgement. */
const receivedBytesPerUnit = 120;
/** A node must acknowledge each message that it receives, even an empty one, and that takes 4 bytes. */
const nodeMessageBytes = 128;

/** A member pays only for what goes unanswered, so signing and reading are free at any speed. */
export function costOf(role: string, now: Stats, before: Stats): number {
  const since = (counter: keyof Stats): number => now[counter] - before[counter];
  const [sent, bytes] = [since("outMsgs"), since("outBytes")];
  const free = role === "node" ? Math.min(since("inMsgs"), sent - bytes / nodeMessageBytes) : 0;
  const credit = Math.max(0, free) + since("inBytes") / receivedBytesPerUnit;
  return sent + bytes / sentBytesPerUnit - credit;
}

/** Returns a function that tells whether the connection may publish now. It keeps to half of the budget. */
export function paceOf(connection: Pick<NatsConnection, "stats">, role: string): () => boolean {
  let [debt, before, atMs] = [0, connection.stats(), performance.now()];
  return () => {
    const [now, nowMs] = [connection.stats(), performance.now()];
    const allowed = ((unitsPerSecond / 2) * (nowMs - atMs)) / 1000;
    [debt, before, atMs] = [Math.max(0, debt + costOf(role, now, before) - allowed), now, nowMs];
    return debt < burstUnits / 2;
  };
}
