/** @module The protocol's calls: their numbers, and the longer bodies of their requests. `calls/` reads the others. */
import { HsmError } from "../../base/errors.js";
import type { KeyAlgorithm } from "../../client/index.js";
import { readAlgorithm } from "../mechanisms.js";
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

export interface ListRequest {
  readonly token: string;
  readonly known: Uint8Array;
  readonly first: number;
  /** Undefined for all objects. */
  readonly selector: Selector | undefined;
}

export interface NewKeyRequest {
  readonly token: string;
  readonly operationId: Uint8Array;
  readonly label: Uint8Array;
  readonly id: Uint8Array;
  readonly modulusBits: number;
  /** The key decrypts instead of signing. */
  readonly decrypts: boolean;
  /** The private template has CKA_DESTROYABLE = FALSE. */
  readonly isUndestroyable: boolean;
  /** If empty, the private key's value applies. */
  readonly publicLabel: Uint8Array;
  readonly publicId: Uint8Array;
  /** The PKCS#11 session that owns the key, or 0 for a token key. */
  readonly session: bigint;
  readonly algorithm: KeyAlgorithm;
  /** The template's CKA_ALLOWED_MECHANISMS. */
  readonly mechanisms: readonly number[];
}

/** An absent name stays as it is. */
export interface NamesRequest {
  readonly token: string;
  readonly handle: bigint;
  readonly label: Uint8Array | undefined;
  readonly id: Uint8Array | undefined;
}

export function readListRequest(reader: Reader): ListRequest {
  return {
    token: reader.text(),
    known: Buffer.from(reader.fixed(16)),
    first: reader.u32(),
    selector: reader.isAtEnd ? undefined : readSelector(reader),
  };
}

function readSelector(reader: Reader): Selector {
  const by = reader.u8();
  if (by === 1) return ["id", reader.bytes().toString("hex")];
  if (by === 2) return ["label", reader.bytes().toString("utf8")];
  if (by === 3) return ["pair", reader.u64() >> 1n];
  throw new HsmError("ERR_INVALID_MESSAGE", `unknown selector ${by}`);
}

export function readGenerate(reader: Reader): NewKeyRequest {
  return {
    token: reader.text(),
    operationId: Buffer.from(reader.fixed(16)),
    label: reader.bytes(),
    id: reader.bytes(),
    modulusBits: reader.u16(),
    ...readKeyFlags(reader),
    // The fields that only the later ops have.
    publicLabel: new Uint8Array(0),
    publicId: new Uint8Array(0),
    session: 0n,
    algorithm: "rsa",
    mechanisms: [],
  };
}

function readKeyFlags(reader: Reader): Pick<NewKeyRequest, "decrypts" | "isUndestroyable"> {
  const flags = reader.u8();
  if (flags > 3) throw new HsmError("ERR_INVALID_MESSAGE", `unknown key flag in ${flags}`);
  return { decrypts: (flags & 1) !== 0, isUndestroyable: (flags & 2) !== 0 };
}

export function readPair(reader: Reader): NewKeyRequest {
  return {
    ...readGenerate(reader),
    publicLabel: reader.bytes(),
    publicId: reader.bytes(),
    session: reader.u64(),
  };
}

export function readRestricted(reader: Reader): NewKeyRequest {
  const pair = readPair(reader);
  const algorithm = readAlgorithm(reader);
  const mechanisms = Array.from({ length: reader.u16() }, () => Number(reader.u64()));
  return { ...pair, algorithm, mechanisms };
}

export function readNames(reader: Reader): NamesRequest {
  return {
    token: reader.text(),
    handle: reader.u64(),
    label: reader.bool() ? reader.bytes() : undefined,
    id: reader.bool() ? reader.bytes() : undefined,
  };
}

/** By CKA number. Secrets are views of the payload, and are erased with it. */
export function readAttributes(reader: Reader, kind: "bytes" | "secret"): Map<number, Uint8Array> {
  const attributes = new Map<number, Uint8Array>();
  for (let left = reader.u16(); left > 0; left--) attributes.set(reader.u32(), reader[kind]());
  return attributes;
}
