/** @module Stores, renames and removes the certificates and data objects of a token. */
import { createHash, randomBytes } from "node:crypto";
import { HsmError } from "../base/errors.js";
import { fromBase64url, fromHex, toBase64url, toHex } from "../base/util/encoding.js";
import { formatVersion } from "../streams/wire/fields.js";
import {
  ObjectDescribed,
  ObjectRelabelled,
  ObjectStored,
  type TokenObjectEvent,
} from "../streams/wire/objects.js";
import { formatSubject, streamNames } from "../streams/wire/subjects.js";
import { maxObjects, type KeptObject } from "../streams/wire/token-objects.js";
import { validated } from "../base/validation/validate.js";
import type {
  CallOptions,
  CertificateDescription,
  Names,
  StoreObjectOptions,
  TokenObject,
} from "./api.js";
import type { Bus } from "./bus.js";
import { textsOf } from "./keys/key-updates.js";
import { publishSigned } from "./keys/decisions.js";
import type { Written } from "../streams/wire/written.js";

const fields = [
  "subject",
  "issuer",
  "serialNumber",
  "application",
  "objectId",
] as const satisfies (keyof ObjectStored)[];
const code = "ERR_INVALID_ARGUMENT";

const describing = [
  "url",
  "subjectKeyHash",
  "issuerKeyHash",
  "publicKeyInfo",
] as const satisfies (keyof ObjectDescribed)[];

const decoded = new WeakMap<KeptObject, TokenObject>();

/** Returns the same instance until the object changes, by which the daemon recognises a change. */
export function objectOf(event: KeptObject): TokenObject {
  return decoded.getOrInsertComputed(event, decode);
}

function decode(event: KeptObject): TokenObject {
  const { object: objectId, token, label, id, value } = event;
  const kind = event.class;
  const bytes = fields.flatMap((name) => {
    const text = event[name];
    return text === undefined ? [] : [[name, fromBase64url(text, name)] as const];
  });
  return {
    objectId,
    token,
    kind,
    label,
    id: id === "" ? new Uint8Array(0) : fromHex(id, "id"),
    value: fromBase64url(value, "value"),
    fields: Object.fromEntries(bytes),
    ...(event.description === undefined ? {} : { description: descriptionOf(event.description) }),
  };
}

function descriptionOf(event: ObjectDescribed): CertificateDescription {
  const { keyHashMechanism, category, javaDomain, startDate, endDate } = event;
  const bytes = describing.flatMap((name) => {
    const text = event[name];
    if (text === undefined) return [];
    const value = fromBase64url(text, name);
    return [[name, name === "url" ? Buffer.from(value).toString("utf8") : value] as const];
  });
  const plain = { keyHashMechanism, category, javaDomain, startDate, endDate };
  const attributes = Object.entries(plain).filter(([, value]) => value !== undefined);
  return Object.fromEntries([...bytes, ...attributes]);
}

function describe(description: CertificateDescription): Record<string, unknown> {
  const texts = describing.flatMap((name) => {
    const value = description[name];
    if (value === undefined || value.length === 0) return [];
    const bytes = typeof value === "string" ? Buffer.from(value, "utf8") : value;
    return [[name, toBase64url(bytes)] as const];
  });
  const {
    url: _,
    subjectKeyHash: _s,
    issuerKeyHash: _i,
    publicKeyInfo: _p,
    ...plain
  } = description;
  return { ...plain, ...Object.fromEntries(texts) };
}

/** Stores an object, or returns the one that an earlier call with the same `operationId` stored. */
export async function storeObject(bus: Bus, options: StoreObjectOptions): Promise<TokenObject> {
  const { token, kind, label, id, value, operationId = randomBytes(16) } = options;
  const object = createHash("sha256")
    .update(`thsm/v1 object\0${bus.client}\0${toHex(operationId)}`)
    .digest("hex")
    .slice(0, 32);
  const bytes = fields.flatMap((name) => {
    const given = options.fields?.[name];
    return given === undefined || given.length === 0 ? [] : [[name, toBase64url(given)] as const];
  });
  const body: Written<ObjectStored> = {
    ...head(bus, token, object, "object-stored"),
    class: kind,
    label,
    id: toHex(id),
    value: toBase64url(value),
    ...Object.fromEntries(bytes),
  };
  validated(ObjectStored, body, code);
  await bus.keys.catchUp();
  const known = bus.keys.objects.get(object);
  const attributes = describe(options.description ?? {});
  const description: Written<ObjectDescribed> = {
    ...head(bus, token, object, "object-described"),
    ...attributes,
  };
  validated(ObjectDescribed, description, code);
  if (known === undefined) {
    if (bus.keys.objects.of(token).length >= maxObjects) {
      throw new HsmError(
        "ERR_STREAM_FULL",
        `token ${token} already holds the maximum of ${maxObjects} objects`,
      );
    }
    await publish(bus, body, options);
  }
  // An earlier call may have been interrupted between the object and its description.
  if (Object.keys(attributes).length > 0 && known?.description === undefined) {
    await publish(bus, description, options);
  }
  const stored = bus.keys.objects.get(object);
  if (stored === undefined)
    throw new HsmError("ERR_CONFLICT", "the object was removed in the meantime");
  return objectOf(stored);
}

export async function removeObject(
  bus: Bus,
  { object, token }: ObjectStored,
  options: CallOptions,
): Promise<void> {
  await publish(bus, head(bus, token, object, "object-removed"), options);
}

export async function relabelObject(
  bus: Bus,
  { object, token }: ObjectStored,
  names: Names,
  options: CallOptions,
): Promise<void> {
  const body: Written<ObjectRelabelled> = {
    ...head(bus, token, object, "object-relabelled"),
    ...textsOf(names),
  };
  validated(ObjectRelabelled, body, code);
  await publish(bus, body, options);
}

function head<Type extends TokenObjectEvent["type"]>(
  { client }: Bus,
  token: string,
  object: string,
  type: Type,
) {
  const time = new Date().toISOString();
  return { version: formatVersion, type, object, client, token, time };
}

async function publish(
  bus: Bus,
  body: Written<TokenObjectEvent>,
  options: CallOptions,
): Promise<void> {
  const { client, token, object } = body;
  const subject = formatSubject({ kind: "object", client, token, object });
  await publishSigned(bus, streamNames.keys, subject, body, options);
  await bus.keys.catchUp();
}
