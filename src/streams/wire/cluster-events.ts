/**
 * @module The events of THSM_KEY that concern the cluster and no key. A topic takes the place of the key id in their
 * subject, so the released permissions allow them, and a reader can fetch one topic without replaying the stream.
 * They are part of no hash chain.
 */
import { HsmError } from "../../base/errors.js";
import type { Cluster, Member } from "../../identity/cluster.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import { signAs, type SignedMessage, type verifyMessage } from "./envelope.js";
import { formatVersion } from "./fields.js";
import { isKnown, requireRecoverable, readType, verifySender } from "./open.js";
import * as receipts from "./receipt-event.js";
import * as rosters from "./roster-events.js";
import { keySubject, streamNames } from "./subjects.js";
import * as tags from "./tags-event.js";
import * as tls from "./tls-event.js";

/** Wire name → topic, the sender's role, and format. The format names the sender in the field of that role. */
export const clusterEventTypes = {
  "roster-proposed": ["proposal", "operator", "RosterProposed"],
  "roster-approved": ["proposal", "node", "RosterApproved"],
  "roster-rejected": ["proposal", "node", "RosterRejected"],
  "roster-adopted": ["roster", "node", "RosterAdopted"],
  archived: ["receipt", "auditor", "Archived"],
  "tls-renewed": ["tls", "operator", "TlsRenewed"],
  "tags-required": ["tags", "client", "TagsRequired"],
} as const;

type Formats = typeof rosters & typeof receipts & typeof tls & typeof tags;
const formats: Formats = { ...rosters, ...receipts, ...tls, ...tags };

type Table = typeof clusterEventTypes;
type ClusterEventType = keyof Table;
export type Topic = Table[ClusterEventType][0];
export type ClusterEvent<T extends ClusterEventType = ClusterEventType> = InstanceType<
  Formats[Table[T][2]]
>;
/** An event without the fields that `signClusterEvent` adds. */
export type ClusterEventFields = {
  [T in ClusterEventType]: Omit<ClusterEvent<T>, "version" | "time">;
}[ClusterEventType];

const subjects = new Set(Object.values(clusterEventTypes).map(([topic]) => keySubject(topic)));

export function isClusterEvent({ subject }: Pick<SignedMessage, "subject">): boolean {
  return subjects.has(subject);
}

export function isClusterBody(body: object): body is ClusterEvent {
  return "type" in body && isKnown(clusterEventTypes, String(body.type));
}

export function signClusterEvent(
  key: IdentityKey,
  fields: ClusterEventFields,
  nowMs: number = Date.now(),
): SignedMessage {
  const body = { version: formatVersion, ...fields, time: new Date(nowMs).toISOString() };
  return signAs<ClusterEvent>(
    key,
    streamNames.keys,
    keySubject(clusterEventTypes[fields.type][0]),
    body,
  );
}

/**
 * Checks the format, but not the sender. Undefined for an event type of a later version.
 * @throws HsmError `ERR_INVALID_MESSAGE`
 */
export function readClusterEvent(message: SignedMessage): ClusterEvent | undefined {
  requireRecoverable(message);
  const plain = parseJson(message.payload);
  const type = readType(plain);
  if (!isKnown(clusterEventTypes, type)) return undefined;
  const [topic, , format] = clusterEventTypes[type];
  if (message.subject !== keySubject(topic)) {
    throw new HsmError(
      "ERR_INVALID_MESSAGE",
      `${type} is not allowed on subject ${message.subject}`,
    );
  }
  return validated<ClusterEvent>(formats[format], plain, "ERR_INVALID_MESSAGE");
}

export function readSender(event: ClusterEvent): Pick<Member, "role" | "name"> {
  const [, role] = clusterEventTypes[event.type];
  return { role, name: String(Reflect.get(event, role)) };
}

/**
 * As `readClusterEvent`, and verifies the sender, who may be retired.
 * @throws HsmError `ERR_INVALID_MESSAGE`, `ERR_INVALID_SIGNATURE`, `ERR_UNKNOWN_SENDER`
 */
export function openClusterEvent(
  cluster: Cluster,
  message: SignedMessage,
  verify?: typeof verifyMessage,
): ClusterEvent | undefined {
  const event = readClusterEvent(message);
  if (event !== undefined) verifySender(cluster, message, event, readSender(event).role, verify);
  return event;
}
