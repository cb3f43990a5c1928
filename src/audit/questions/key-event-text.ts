/** @module Describes an event of a key by its kind, its step and its fields. */
import { statementId } from "../../keys/ceremony/statement-text.js";
import { custodianSetText } from "../../identity/custodian.js";
import { namedCustodianSet } from "../../keys/backups.js";
import {
  isStep,
  kindOf,
  stepOf,
  type KeyEvent,
  type KeyEventType,
} from "../../streams/wire/keys.js";

/** The events whose step or name does not tell what has happened. */
const ownTexts: Readonly<Partial<Record<KeyEventType, string>>> = {
  "reshare-proposed": "requests a redeal without a dealer",
  "redeal-approved": "its administrator APPROVES the redeal",
  "redeal-vetoed": "its administrator REJECTS the redeal",
  "redeal-released": "releases its share to the dealer",
  "redeal-vouched": "has received a custodian's approval and part of the backup",
  "zone-known": "enforces the key's zone restriction",
  "backed-up": "key BACKED UP",
  bound: "key is a session key",
  "let-go": "key is scheduled for deletion",
  kept: "key kept: its scheduled deletion is cancelled",
  closed: "has cancelled the erasure of its shares",
  "statement-closed": "has stored a veto",
};

/** The fields that a description shows, if an event has them. */
interface Details {
  readonly type: KeyEventType;
  readonly threshold?: number;
  readonly parties?: readonly string[];
  readonly purpose?: string;
  readonly epoch?: number;
  readonly restores?: string;
  readonly clients?: readonly string[];
  readonly statement?: string;
  readonly ends?: string;
  readonly code?: string;
  readonly reason?: string;
}

export function isFailedStep(event: KeyEvent): boolean {
  return isStep(event, "reject", "veto", "cancel");
}

/** For example "requests a redeal, 2 of n1,n2,n3, from a backup: REASON". */
export function describeKeyEvent(event: KeyEvent): string {
  const text = [ownTexts[event.type] ?? describeStep(event), ...listDetails(event)].join(", ");
  const { reason }: Details = event;
  return reason === undefined ? text : `${text}: ${reason}`;
}

function describeStep(event: KeyEvent): string {
  const kind = kindOf(event);
  if (kind === "key" || kind === "generation") {
    const words = event.type.replaceAll("-", " ");
    if (words !== event.type) return words;
    return `key ${isFailedStep(event) ? words.toUpperCase() : words}`;
  }
  const change = kind === "joint" ? "joint dealing" : kind;
  const texts: Readonly<Record<string, string>> = {
    request: `requests a ${change}`,
    acknowledge: `acknowledges the ${change}`,
    authorise: "commitments" in event ? "has dealt its sub-shares" : `is ready for the ${change}`,
    veto: `REFUSES the ${change}`,
    cancel: `${change} CANCELLED`,
    deal: `publishes the public record of the ${change}`,
    ready: "is ready for its new share",
    accept: "new share accepted",
    reject: "new share REJECTED",
    activate: "key signs with its new shares",
    confirm: "new share confirmed",
    erase: "share erased",
  };
  return texts[stepOf(event)] ?? event.type;
}

function listDetails(event: KeyEvent): string[] {
  const { threshold, parties, purpose, epoch, restores, clients, statement, ends, code }: Details =
    event;
  const custodians = "custodians" in event ? namedCustodianSet(event) : undefined;
  const details: string[] = [];
  if (purpose !== undefined) details.push(`a ${purpose}`);
  if (parties !== undefined) details.push(`${threshold} of ${parties.join(",")}`);
  if (epoch !== undefined) details.push(`epoch ${epoch}`);
  if (restores !== undefined) details.push("from a backup");
  if (custodians !== undefined) details.push(`recoverable by ${custodianSetText(custodians)}`);
  if (clients !== undefined) details.push(`for the clients ${clients.join(",")}`);
  if (statement !== undefined) details.push(`statement ${statement}`);
  if (isStep(event, "deliver")) details.push(`statement ${statementId(event.text)}`);
  if (ends !== undefined) details.push(`ends at ${ends}`);
  if (event.type === "erasure-scheduled")
    details.push(event.seconds === undefined ? "by its administrator" : `in ${event.seconds} s`);
  if (event.type === "node-settings")
    details.push(
      `deletion delay ${event.destroyDelaySeconds} s, clients ${event.members.join(",")}`,
    );
  if (code !== undefined) details.push(code);
  return details;
}
