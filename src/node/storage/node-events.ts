/** @module Publishes a node's own events to THSM_AUDIT. */
import type { AuditEvent } from "../../streams/wire/audit-events.js";
import { cutReason, formatVersion } from "../../streams/wire/fields.js";
import { formatSubject, streamNames } from "../../streams/wire/subjects.js";
import type { Written } from "../../streams/wire/written.js";
import type { JournaledMessage, NodeOutbox } from "./outbox.js";

interface Sender {
  readonly node: string;
  readonly outbox: Pick<NodeOutbox, "append">;
  readonly now: () => number;
}

export type NodeEventFields = Written<
  Extract<AuditEvent, { node: string; n: number }>,
  "version" | "node" | "time" | "n" | "prev"
>;

/** Resolves when the event is in the journal. */
export function publishNodeEvent(
  { node, outbox, now }: Sender,
  fields: NodeEventFields,
): Promise<JournaledMessage> {
  const kind = "note" in fields ? "node-checkpoint" : "node-audit";
  const event = { version: formatVersion, node, time: new Date(now()).toISOString(), ...fields };
  return outbox.append(streamNames.audit, formatSubject({ kind, node }), event);
}

/** Puts on record that a node continues after it has lost some of its files. */
export async function publishRecovery(sender: Sender, reason: string): Promise<void> {
  await publishNodeEvent(sender, { type: "node-recovered", reason: cutReason(reason) });
}
