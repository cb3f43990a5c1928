/** @module Loads a key file in the dealer process, and extracts the public part of the key. */
import { createReadStream } from "node:fs";
import { rsaKeyData } from "../../dns/dnskey.js";
import { HsmError } from "../../base/errors.js";
import { toBase64url } from "../../base/util/encoding.js";
import {
  privateKeyBytes,
  requireDealable,
  schemeOfNew,
  shoupIntegers,
  type Dealt,
  type DealableOptions,
  type KeyAlgorithm,
  type Scheme,
} from "../../scheme/index.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { copiesOf } from "./copies.js";
import { wholeOf } from "./elliptic-key.js";
import { parseKeyFile, type KeyInFile } from "./key-file.js";

export interface KeyFileOptions extends DealableOptions {
  /** The file's path, for the search for copies. Absent unless it is a regular file. */
  readonly path?: string;
  /** In UTF-8. */
  readonly passphrase?: Uint8Array;
}

/** The public part of an imported key. */
export interface ForeignKey {
  readonly kind: KeyAlgorithm;
  /** The public key in DNSKEY format. */
  readonly dnskey: Uint8Array;
  /** Only for RSA. */
  readonly modulusBits?: number;
  /** In the format of `ZoneKey.publicKey`. */
  readonly publicKey: string;
  /** The DNSSEC algorithm number, if the file states it. */
  readonly algorithm?: number;
  /** The files that contain the private key, starting with the given one. Symbolic links are resolved. */
  readonly copies: readonly string[];
}

const maxBytes = 1 << 20;

/** Reads a descriptor to its end. The result is secret. @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readAll(descriptor: number): Promise<Uint8Array> {
  const chunks: Buffer[] = [];
  let length = 0;
  try {
    for await (const chunk of createReadStream("", { fd: descriptor }) as AsyncIterable<Buffer>) {
      chunks.push(chunk);
      length += chunk.length;
      if (length > maxBytes)
        throw new HsmError(
          "ERR_INVALID_ARGUMENT",
          "the file is too large to be a key file: the limit is 1 MiB",
        );
    }
    return Buffer.concat(chunks);
  } finally {
    for (const chunk of chunks) chunk.fill(0);
  }
}

interface ReadKey {
  readonly key: ForeignKey;
  /** Can be called only once, because it erases the private key. */
  readonly deal: (parties: number, threshold: number) => Promise<Dealt>;
}

/**
 * Undefined if the file is encrypted and there is no passphrase.
 * @throws HsmError as `parseKeyFile` and `requireDealable`
 */
export async function readKey(
  bytes: Uint8Array,
  options: KeyFileOptions,
): Promise<ReadKey | undefined> {
  const { path, passphrase } = options;
  const found = parseKeyFile(bytes, passphrase);
  if (found === undefined) return undefined;
  if (found.kind === "rsa") requireDealable(found, options);
  const { kind, algorithm } = found;
  const publicKey = publicKeyOf(found);
  const isSame = (other: KeyInFile): boolean => publicKeyOf(other) === publicKey;
  const key = {
    kind,
    dnskey: dnskeyOf(found),
    publicKey,
    ...(found.kind === "rsa" ? { modulusBits: (found.p * found.q).toString(2).length } : {}),
    ...omitUndefined({ algorithm }),
    copies: path === undefined ? [] : await copiesOf(path, isSame, passphrase),
  };
  return {
    key,
    deal:
      found.kind === "rsa"
        ? dealingOf(shoupIntegers, privateKeyBytes(found))
        : dealingOf(schemeOfNew(found.kind), wholeOf(found)),
  };
}

function dealingOf(scheme: Scheme | undefined, whole: Uint8Array): ReadKey["deal"] {
  return async (parties, threshold) => {
    if (scheme?.deal === undefined)
      throw new Error("no signature scheme supports this type of key");
    try {
      return await scheme.deal(whole, parties, threshold);
    } finally {
      whole.fill(0);
    }
  };
}

function publicKeyOf(key: KeyInFile): string {
  return toBase64url(key.kind === "rsa" ? bytesOf(key.p * key.q) : key.publicKey);
}

function dnskeyOf(key: KeyInFile): Uint8Array {
  if (key.kind !== "rsa") return key.publicKey;
  return rsaKeyData(bytesOf(key.publicExponent), bytesOf(key.p * key.q));
}

function bytesOf(number: bigint): Uint8Array {
  const hex = number.toString(16);
  return Uint8Array.from(Buffer.from(hex.padStart(2 * Math.ceil(hex.length / 2), "0"), "hex"));
}
