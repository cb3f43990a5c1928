/**
 * @module A request for several keys, and the answers to it. Such a message has `version: 2`, the fields that all its
 * parts have in common, and `parts` with the other fields. Each part reads as an ordinary request or answer.
 */
import { hash as digestOf } from "node:crypto";
import { HsmError } from "../../base/errors.js";
import type { SignedMessage } from "./envelope.js";
import { formatVersion } from "./fields.js";

const partsVersion = 2;
export const maxParts = 16;

const commonFields = {
  request: ["kind", "client", "session", "seq", "parties", "expires", "attempt"],
  answer: ["node", "client", "session", "request", "reqSeq", "time", "n", "prev"],
} as const;
type PartsOf = keyof typeof commonFields;

export type NonEmpty<T> = readonly [T, ...T[]];

/** A message with parts. It also has the fields that the parts share. */
export interface Joined {
  readonly version: typeof partsVersion;
  readonly parts: object[];
}

export function hasParts(plain: unknown): boolean {
  return Object(plain).version === partsVersion;
}

/** The payload for these bodies. The first gives the common fields. */
export function joinParts<Body extends object>(of: PartsOf, bodies: NonEmpty<Body>): Joined {
  const common: readonly string[] = commonFields[of];
  const select = (body: Body, isCommon: boolean): object =>
    Object.fromEntries(
      Object.entries(body).filter(
        ([name]) => name !== "version" && common.includes(name) === isCommon,
      ),
    );
  const parts = bodies.map((body) => select(body, false));
  return { version: partsVersion, ...select(bodies[0], true), parts };
}

/**
 * The bodies in a parsed payload, which the caller must validate.
 * @throws HsmError `ERR_INVALID_MESSAGE` unless each field is in its place, and each part has a key and an id of its own
 */
export function splitParts(of: PartsOf, plain: unknown): NonEmpty<unknown> {
  if (!hasParts(plain)) return [plain];
  const { parts, ...head } = Object(plain);
  const common: readonly string[] = ["version", ...commonFields[of]];
  const isCommon = (name: string): boolean => common.includes(name);
  if (!Array.isArray(parts) || parts.length < 1 || parts.length > maxParts)
    throw invalid(`expected 1 to ${maxParts} parts`);
  const own = parts.map((part) => Object(part));
  if (!Object.keys(head).every(isCommon) || own.some((part) => Object.keys(part).some(isCommon)))
    throw invalid(`expected ${common.join(", ")} beside the parts, and all other fields in them`);
  if (["key", "rid"].some((name) => new Set(own.map((part) => part[name])).size < own.length))
    throw invalid("two parts have the same key or id");
  const [first, ...rest] = own.map((part) =>
    Object.assign({}, part, head, { version: formatVersion }),
  );
  return [first, ...rest];
}

/**
 * One part of a request. It has the bytes of the whole message, which alone can be verified, and a hash of its own.
 * Answers name that hash, and nonces depend on it.
 */
export function partOf<Message extends SignedMessage>(message: Message, index: number): Message {
  const whole = message.whole ?? message.hash;
  return Object.assign({}, message, { whole, hash: partHash(whole, index) });
}

/** Makes a part of an answer name the request's part, as an ordinary answer names its request. @throws as `splitParts` */
export function withPartHash(plain: unknown): object {
  const { part, request, ...rest } = Object(plain);
  if (!Number.isInteger(part) || typeof request !== "string")
    throw invalid("expected the hash of a request, and the index of each part");
  return Object.assign(rest, { request: partHash(request, part) });
}

function partHash(whole: string, index: number): string {
  return digestOf("sha256", `thsm/v1 part\0${whole}\0${index}`);
}

export function mapParts<T, U>(
  [first, ...rest]: NonEmpty<T>,
  change: (part: T, index: number) => U,
): NonEmpty<U> {
  return [change(first, 0), ...rest.map((part, at) => change(part, at + 1))];
}

function invalid(text: string): HsmError {
  return new HsmError("ERR_INVALID_MESSAGE", text);
}
