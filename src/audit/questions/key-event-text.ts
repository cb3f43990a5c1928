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
import { presentLines } from "../../base/util/lists.js";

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
  return presentLines([
    purpose !== undefined && `a ${purpose}`,
    parties !== undefined && `${threshold} of ${parties.join(",")}`,
    epoch !== undefined && `epoch ${epoch}`,
    restores !== undefined && "from a backup",
    custodians !== undefined && `recoverable by ${custodianSetText(custodians)}`,
    clients !== undefined && `for the clients ${clients.join(",")}`,
    statement !== undefined && `statement ${statement}`,
    isStep(event, "deliver") && `statement ${statementId(event.text)}`,
    ends !== undefined && `ends at ${ends}`,
    event.type === "erasure-scheduled" &&
      (event.seconds === undefined ? "by its administrator" : `in ${event.seconds} s`),
    event.type === "node-settings" &&
      `deletion delay ${event.destroyDelaySeconds} s, clients ${event.members.join(",")}`,
    code !== undefined && code,
  ]);
}
