/** @module The protocol's calls: their numbers, and the bodies of their requests. */
import { HsmError } from "../../base/errors.js";
import type { KeyAlgorithm } from "../../client/index.js";
import {
  readAlgorithm,
  readCurve,
  readEncryption,
  readMechanism,
  type EncryptionInput,
  type MechanismInput,
} from "../mechanisms.js";
import type { Selector } from "../object-index.js";
import type { Reader } from "./codec.js";

/** In the order of their numbers, from 1 on. */
export const opNames = [
  "login",
  "resume",
  "logout",
  "keys",
  "sign",
  "verify",
  "generate",
  "destroy",
  "decrypt",
  "encrypt",
  "relabel",
  "store",
  "set-pin",
  "note",
  "pin-state",
  "check-code",
  "reset-pin",
  "generate-pair",
  "end-session",
  "generate-on-curve",
  "verify-on-curve",
  "generate-restricted",
  "keep",
  "import",
] as const;
export type OpName = (typeof opNames)[number];

/** Undefined for an unknown op. */
export function opName(op: number): OpName | undefined {
  return opNames[op - 1];
}

/** The parsed request bodies. */
export interface Requests {
  readonly login: { readonly token: string; readonly pin: Uint8Array };
  readonly resume: { readonly token: string; readonly ticket: Uint8Array };
  readonly logout: { readonly token: string };
  readonly keys: {
    readonly token: string;
    readonly known: Uint8Array;
    readonly first: number;
    /** Undefined for all objects. */
    readonly selector: Selector | undefined;
  };
  readonly sign: {
    readonly token: string;
    readonly handle: bigint;
    readonly input: MechanismInput;
    /** The data that the module has hashed, if the key allows no digest mechanism. */
    readonly preimage?: Uint8Array;
  };
  readonly verify: {
    readonly modulus: Uint8Array;
    readonly publicExponent: Uint8Array;
    readonly input: MechanismInput;
    readonly signature: Uint8Array;
  };
  readonly generate: {
    readonly token: string;
    readonly operationId: Uint8Array;
    readonly label: Uint8Array;
    readonly id: Uint8Array;
    readonly modulusBits: number;
    /** The key decrypts instead of signing. */
    readonly decrypts: boolean;
    /** The private template has CKA_DESTROYABLE = FALSE. */
    readonly isUndestroyable: boolean;
  };
  /** As `generate`, for a session key or a public key with its own label or id. */
  readonly "generate-pair": Requests["generate"] & {
    /** If empty, the private key's value applies. */
    readonly publicLabel: Uint8Array;
    readonly publicId: Uint8Array;
    /** The PKCS#11 session that owns the key, or 0 for a token key. */
    readonly session: bigint;
  };
  /** As `generate-pair`, for an elliptic key. */
  readonly "generate-on-curve": Requests["generate-pair"] & { readonly algorithm: KeyAlgorithm };
  /** As `generate-on-curve`, for any algorithm, with the template's CKA_ALLOWED_MECHANISMS. */
  readonly "generate-restricted": Requests["generate-on-curve"] & {
    readonly mechanisms: readonly number[];
  };
  readonly import: Requests["generate-restricted"] & {
    /** By CKA number. They are views of the payload, and are erased with it. */
    readonly components: ReadonlyMap<number, Uint8Array>;
  };
  /** Turns a session key into a token key, with these names. */
  readonly keep: Requests["relabel"];
  readonly "verify-on-curve": {
    readonly algorithm: KeyAlgorithm;
    readonly point: Uint8Array;
    readonly input: MechanismInput;
    readonly signature: Uint8Array;
  };
  readonly "end-session": { readonly token: string; readonly session: bigint };
  readonly destroy: { readonly token: string; readonly handle: bigint };
  readonly decrypt: {
    readonly token: string;
    readonly handle: bigint;
    readonly input: EncryptionInput;
  };
  /** An absent name stays as it is. */
  readonly relabel: {
    readonly token: string;
    readonly handle: bigint;
    readonly label: Uint8Array | undefined;
    readonly id: Uint8Array | undefined;
  };
  readonly store: {
    readonly token: string;
    readonly operationId: Uint8Array;
    readonly objectClass: number;
    /** By CKA number. */
    readonly attributes: ReadonlyMap<number, Uint8Array>;
  };
  readonly "set-pin": {
    readonly token: string;
    readonly oldPin: Uint8Array;
    readonly newPin: Uint8Array;
  };
  readonly note: { readonly token: string; readonly what: number };
  readonly "pin-state": { readonly token: string };
  readonly "check-code": { readonly token: string; readonly code: Uint8Array };
  readonly "reset-pin": {
    readonly token: string;
    readonly code: Uint8Array;
    readonly newPin: Uint8Array;
  };
  readonly encrypt: {
    readonly modulus: Uint8Array;
    readonly publicExponent: Uint8Array;
    readonly input: EncryptionInput;
  };
}

type Parsers = { readonly [Name in OpName]: (reader: Reader) => Requests[Name] };

/** The parser of each request body. A truncated body throws `ERR_INVALID_MESSAGE`. */
export const parsers: Parsers = {
  login: (reader) => ({ token: reader.text(), pin: reader.secret() }),
  resume: (reader) => ({ token: reader.text(), ticket: reader.secret() }),
  logout: (reader) => ({ token: reader.text() }),
  keys: (reader) => ({
    token: reader.text(),
    known: Buffer.from(reader.fixed(16)),
    first: reader.u32(),
    selector: reader.isAtEnd ? undefined : readSelector(reader),
  }),
  sign: (reader) => ({
    token: reader.text(),
    handle: reader.u64(),
    input: readMechanism(reader),
    ...(reader.isAtEnd ? {} : { preimage: reader.bytes() }),
  }),
  verify: (reader) => ({
    modulus: reader.bytes(),
    publicExponent: reader.bytes(),
    input: readMechanism(reader),
    signature: reader.bytes(),
  }),
  generate: readGenerate,
  "generate-pair": readPair,
  "generate-on-curve": (reader) => ({ ...readPair(reader), algorithm: readCurve(reader) }),
  "verify-on-curve": (reader) => ({
    algorithm: readCurve(reader),
    point: reader.bytes(),
    input: readMechanism(reader),
    signature: reader.bytes(),
  }),
  "end-session": (reader) => ({ token: reader.text(), session: reader.u64() }),
  destroy: (reader) => ({ token: reader.text(), handle: reader.u64() }),
  decrypt: (reader) => ({
    token: reader.text(),
    handle: reader.u64(),
    input: readEncryption(reader),
  }),
  "generate-restricted": readRestricted,
  import: (reader) => ({ ...readRestricted(reader), components: readAttributes(reader, "secret") }),
  keep: readNames,
  relabel: readNames,
  store: (reader) => ({
    token: reader.text(),
    operationId: Buffer.from(reader.fixed(16)),
    objectClass: reader.u32(),
    attributes: readAttributes(reader, "bytes"),
  }),
  "set-pin": (reader) => ({
    token: reader.text(),
    oldPin: reader.secret(),
    newPin: reader.secret(),
  }),
  note: (reader) => ({ token: reader.text(), what: reader.u8() }),
  "pin-state": (reader) => ({ token: reader.text() }),
  "check-code": (reader) => ({ token: reader.text(), code: reader.secret() }),
  "reset-pin": (reader) => ({
    token: reader.text(),
    code: reader.secret(),
    newPin: reader.secret(),
  }),
  encrypt: (reader) => ({
    modulus: reader.bytes(),
    publicExponent: reader.bytes(),
    input: readEncryption(reader),
  }),
};

function readSelector(reader: Reader): Selector {
  const by = reader.u8();
  if (by === 1) return ["id", reader.bytes().toString("hex")];
  if (by === 2) return ["label", reader.bytes().toString("utf8")];
  if (by === 3) return ["pair", reader.u64() >> 1n];
  throw new HsmError("ERR_INVALID_MESSAGE", `unknown selector ${by}`);
}

function readGenerate(reader: Reader): Requests["generate"] {
  return {
    token: reader.text(),
    operationId: Buffer.from(reader.fixed(16)),
    label: reader.bytes(),
    id: reader.bytes(),
    modulusBits: reader.u16(),
    ...readKeyFlags(reader),
  };
}

function readKeyFlags(reader: Reader): Pick<Requests["generate"], "decrypts" | "isUndestroyable"> {
  const flags = reader.u8();
  if (flags > 3) throw new HsmError("ERR_INVALID_MESSAGE", `unknown key flag in ${flags}`);
  return { decrypts: (flags & 1) !== 0, isUndestroyable: (flags & 2) !== 0 };
}

function readPair(reader: Reader): Requests["generate-pair"] {
  return {
    ...readGenerate(reader),
    publicLabel: reader.bytes(),
    publicId: reader.bytes(),
    session: reader.u64(),
  };
}

function readRestricted(reader: Reader): Requests["generate-restricted"] {
  const pair = readPair(reader);
  const algorithm = readAlgorithm(reader);
  const mechanisms = Array.from({ length: reader.u16() }, () => Number(reader.u64()));
  return { ...pair, algorithm, mechanisms };
}

function readNames(reader: Reader): Requests["relabel"] {
  return {
    token: reader.text(),
    handle: reader.u64(),
    label: reader.bool() ? reader.bytes() : undefined,
    id: reader.bool() ? reader.bytes() : undefined,
  };
}

function readAttributes(reader: Reader, kind: "bytes" | "secret"): Map<number, Uint8Array> {
  const attributes = new Map<number, Uint8Array>();
  for (let left = reader.u16(); left > 0; left--) attributes.set(reader.u32(), reader[kind]());
  return attributes;
}
