/** @module The dealing process takes in a key that was made elsewhere: reads its file, and says what is public of it. */
import { createReadStream } from "node:fs";
import { rsaKeyData } from "../../dns/dnskey.js";
import { HsmError } from "../../errors.js";
import { toBase64url } from "../../util/encoding.js";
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
import { copiesOf } from "./copies.js";
import { wholeOf } from "./elliptic-key.js";
import { parseKeyFile, type KeyInFile } from "./key-file.js";

export interface KeyFileWish extends DealableOptions {
  /** Where its copies are looked for; absent for what is no file, like a pipe. */
  readonly path?: string;
  /** In UTF-8. */
  readonly passphrase?: Uint8Array;
}

/** What everybody may know of a key that was made elsewhere. */
export interface ForeignKey {
  readonly kind: KeyAlgorithm;
  /** As a DNSKEY record has it. */
  readonly dnskey: Uint8Array;
  /** Only for RSA. */
  readonly modulusBits?: number;
  /** As `ZoneKey` names it. */
  readonly publicKey: string;
  /** DNSSEC's number, where the file has one. */
  readonly algorithm?: number;
  /** Files in which the private key was seen, links resolved: the given one first. */
  readonly copies: readonly string[];
}

/** Larger ones are no key files. */
const mostBytes = 1 << 20;

/** All that a descriptor gives. Secret. @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readAll(descriptor: number): Promise<Uint8Array> {
  const chunks: Buffer[] = [];
  let length = 0;
  try {
    for await (const chunk of createReadStream("", { fd: descriptor }) as AsyncIterable<Buffer>) {
      chunks.push(chunk);
      length += chunk.length;
      if (length > mostBytes)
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

export interface ReadKey {
  readonly key: ForeignKey;
  /** Once: the private key is overwritten then. */
  readonly deal: (parties: number, threshold: number) => Promise<Dealt>;
}

/**
 * Undefined: the file is encrypted, and there is no passphrase.
 * @throws HsmError as `parseKeyFile` and `requireDealable`
 */
export async function readKey(bytes: Uint8Array, wish: KeyFileWish): Promise<ReadKey | undefined> {
  const { path, passphrase } = wish;
  const found = parseKeyFile(bytes, passphrase);
  if (found === undefined) return undefined;
  if (found.kind === "rsa") requireDealable(found, wish);
  const { kind, algorithm } = found;
  const publicKey = publicKeyOf(found);
  const isSame = (other: KeyInFile): boolean => publicKeyOf(other) === publicKey;
  const key = {
    kind,
    dnskey: dnskeyOf(found),
    publicKey,
    ...(found.kind === "rsa" ? { modulusBits: (found.p * found.q).toString(2).length } : {}),
    ...(algorithm === undefined ? {} : { algorithm }),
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
