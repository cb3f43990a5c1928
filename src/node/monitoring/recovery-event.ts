/** @module Puts on record that a node continues after it has lost some of its files. */
import { cutReason, formatVersion } from "../../streams/wire/fields.js";
import { formatSubject, streamNames } from "../../streams/wire/subjects.js";
import type { NodeOutbox } from "../storage/outbox.js";
import type { Unchained } from "../../streams/wire/written.js";
import type { NodeRecovered } from "../../streams/wire/audit-events.js";

interface Sender {
  readonly node: string;
  readonly outbox: NodeOutbox;
  readonly now: () => number;
}

/** Resolves when the event is in the journal. */
export async function publishRecovery(
  { node, outbox, now }: Sender,
  reason: string,
): Promise<void> {
  const time = new Date(now()).toISOString();
  const event: Unchained<NodeRecovered> = {
    version: formatVersion,
    node,
    time,
    type: "node-recovered",
    reason: cutReason(reason),
  };
  await outbox.append(streamNames.audit, formatSubject({ kind: "node-audit", node }), event);
}
