/**
 * @module A signed message embedded in another message or in a file. It keeps the exact signed bytes, so that a
 * recipient can verify it without the stream.
 */
import { HsmError } from "../../base/errors.js";
import {
  ArrayMaxSize,
  ArrayMinSize,
  IsArray,
  ValidateBy,
} from "../../base/validation/validators.js";
import { strictUtf8 } from "../../base/util/encoding.js";
import { assembleMessage, type SignedMessage } from "./envelope.js";
import { parseSubject, streamNames, type StreamName } from "./subjects.js";
import { combineDecorators } from "./fields.js";

/** `payload` is the payload's UTF-8 text. */
export interface CarriedMessage {
  readonly stream: string;
  readonly subject: string;
  readonly payload: string;
  readonly signature: string;
}

const fields = ["stream", "subject", "payload", "signature"];
const maxMessages = 200;

/** @throws HsmError `ERR_INVALID_MESSAGE` if the payload is not UTF-8, which no valid message's is */
export function carry({ stream, subject, payload, signature }: SignedMessage): CarriedMessage {
  try {
    return { stream, subject, payload: strictUtf8.decode(payload), signature };
  } catch (cause) {
    throw new HsmError("ERR_INVALID_MESSAGE", "payload is not UTF-8", { cause });
  }
}

/**
 * Reassembles the message without verifying it.
 * @throws HsmError `ERR_INVALID_MESSAGE`, `ERR_INVALID_SIGNATURE`
 */
export function unpack({ stream, subject, payload, signature }: CarriedMessage): SignedMessage {
  const known = Object.values<StreamName>(streamNames).find((name) => name === stream);
  if (known === undefined) throw new HsmError("ERR_INVALID_MESSAGE", `unknown stream ${stream}`);
  parseSubject(subject);
  return assembleMessage(known, subject, Buffer.from(payload, "utf8"), signature);
}

export const IsCarriedList = (): PropertyDecorator =>
  combineDecorators(IsArray(), ArrayMinSize(1), ArrayMaxSize(maxMessages), areCarried);

const areCarried = ValidateBy({
  name: "areCarried",
  validator: {
    validate: (value) => Array.isArray(value) && value.every(isCarried),
    defaultMessage: () => "$property must be messages with stream, subject, payload and signature",
  },
});

function isCarried(value: unknown): value is CarriedMessage {
  if (typeof value !== "object" || value === null) return false;
  const entries = Object.entries(value);
  return (
    entries.length === fields.length &&
    entries.every(([field, text]) => fields.includes(field) && typeof text === "string")
  );
}
