/** @module The line format of the outbox file. It contains no secrets, only data that is meant for a stream. */
import { HsmError } from "../../base/errors.js";
import { carry, unpack } from "../../streams/wire/carried.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import type { SigningResult } from "../../streams/wire/audit-events.js";
import type { SessionEventFields } from "../signing/session-chain.js";

/** The state of an open session. */
export interface SessionHead {
  /** Its newest event. */
  readonly event: SignedMessage;
  /** The highest request number used. */
  readonly requests: number;
  /** Results of returned signatures whose publication waits for an inquiry. */
  readonly unsaid: readonly PendingResult[];
}

export type PendingResult = SessionEventFields<SigningResult>;

export type Line =
  | { readonly message: SignedMessage }
  /** The hash of a message that was not stored, and must not be published any more. */
  | { readonly forgotten: string }
  | { readonly head: SessionHead };

export function messageLine(message: SignedMessage): string {
  return `${JSON.stringify(carry(message))}\n`;
}

export function forgottenLine({ hash }: SignedMessage): string {
  return `${JSON.stringify({ forgotten: hash })}\n`;
}

export function headLine({ event, requests, unsaid }: SessionHead): string {
  return `${JSON.stringify({ ...carry(event), requests, unsaid })}\n`;
}

/** @throws HsmError `ERR_INVALID_MESSAGE`, for example for a line that a crash has truncated */
export function parseLine(text: string): Line {
  let fields;
  try {
    fields = new Map<string, unknown>(Object.entries(Object(JSON.parse(text))));
  } catch (cause) {
    throw new HsmError("ERR_INVALID_MESSAGE", "the outbox line is not valid JSON", { cause });
  }
  const textOf = (name: string): string => {
    const field = fields.get(name);
    if (typeof field === "string") return field;
    throw new HsmError("ERR_INVALID_MESSAGE", `the outbox line has no field ${name}`);
  };
  if (fields.has("forgotten")) return { forgotten: textOf("forgotten") };
  const message = unpack({
    stream: textOf("stream"),
    subject: textOf("subject"),
    payload: textOf("payload"),
    signature: textOf("signature"),
  });
  const [requests, unsaid] = [fields.get("requests"), fields.get("unsaid")];
  if (typeof requests !== "number" || !Array.isArray(unsaid)) return { message };
  return { head: { event: message, requests, unsaid: unsaid.filter(isUnsaid) } };
}

function isUnsaid(event: unknown): event is PendingResult {
  if (typeof event !== "object" || event === null) return false;
  return (
    "type" in event && event.type === "result" && "rid" in event && typeof event.rid === "string"
  );
}
