/**
 * @module Encodes the attributes of an imported private key as a DER key file, which the dealer reads. The daemon
 * does not parse the key: only buffers that it can erase hold the secret.
 */
import { curveWith, type NamedCurve } from "../dns/ecdsa-curves.js";
import type { KeyAlgorithm } from "../client/index.js";
import { cka, ckr } from "./ckr.js";
import { CkrError } from "./ckr-error.js";

type Components = ReadonlyMap<number, Uint8Array>;
/** Views and headers, which are copied only once, into the result. */
type Chunks = readonly Uint8Array[];

const [integerTag, octetStringTag, sequenceTag] = [0x02, 0x04, 0x30];
/** SEC 1: the version before the secret, and the tag of the curve after it. */
const sec1Version = Buffer.from("020101", "hex");
const sec1CurveTag = 0xa0;
/** RFC 8410: everything before the seed. */
const ed25519Head = Buffer.from("302e020100300506032b657004220420", "hex");
const seedBytes = 32;

export const importRefusal =
  "the application tried to import a private key, which needs allowImport = true in pkcs11d.toml: set that and restart the daemon, or use thsm key import";

/**
 * The caller erases the result.
 * @throws CkrError TEMPLATE_INCOMPLETE, ATTRIBUTE_VALUE_INVALID
 */
export function keyFileOf(algorithm: KeyAlgorithm, components: Components): Buffer {
  if (algorithm === "rsa") return Buffer.concat(pkcs1(components));
  const value = required(components, "VALUE");
  const curve = curveWith("algorithm", algorithm);
  return Buffer.concat(curve === undefined ? [ed25519Head, seedOf(value)] : sec1(curve, value));
}

function pkcs1(components: Components): Chunks {
  const needed = ["MODULUS", "PUBLIC_EXPONENT", "PRIVATE_EXPONENT", "PRIME_1", "PRIME_2"] as const;
  // The dealer needs only the primes.
  const optional = [cka.EXPONENT_1, cka.EXPONENT_2, cka.COEFFICIENT];
  const numbers = [
    Uint8Array.of(0),
    ...needed.map((name) => required(components, name)),
    ...optional.map((type) => components.get(type) ?? Uint8Array.of(1)),
  ];
  return element(sequenceTag, numbers.flatMap(integer));
}

function sec1({ name, numberLength, oid }: NamedCurve, value: Uint8Array): Chunks {
  const digits = withoutLeadingZeros(value);
  if (digits.length > numberLength) throw wrongLength(value, `a ${name}`, numberLength);
  const secret = element(octetStringTag, [new Uint8Array(numberLength - digits.length), digits]);
  return element(sequenceTag, [sec1Version, ...secret, ...element(sec1CurveTag, [oid])]);
}

/** Some applications wrap the seed in an OCTET STRING, as PKCS #8 does. */
function seedOf(value: Uint8Array): Uint8Array {
  const isWrapped =
    value.length === seedBytes + 2 && value[0] === octetStringTag && value[1] === seedBytes;
  if (!isWrapped && value.length !== seedBytes) throw wrongLength(value, "an Ed25519", seedBytes);
  return value.subarray(-seedBytes);
}

function required(components: Components, name: keyof typeof cka): Uint8Array {
  const value = components.get(cka[name]);
  if (value !== undefined && value.length > 0) return value;
  throw new CkrError(
    ckr.TEMPLATE_INCOMPLETE,
    `the template lacks CKA_${name}, which is needed to split this private key`,
  );
}

function wrongLength(value: Uint8Array, kind: string, length: number): CkrError {
  const text = `CKA_VALUE has ${value.length} bytes, but ${kind} private key has ${length}`;
  return new CkrError(ckr.ATTRIBUTE_VALUE_INVALID, text);
}

function integer(value: Uint8Array): Chunks {
  const digits = withoutLeadingZeros(value);
  const needsZero = (digits[0] ?? 0x80) >= 0x80;
  return element(integerTag, needsZero ? [Uint8Array.of(0), digits] : [digits]);
}

function withoutLeadingZeros(value: Uint8Array): Uint8Array {
  const first = value.findIndex((byte) => byte !== 0);
  return value.subarray(first < 0 ? value.length : first);
}

function element(tag: number, content: Chunks): Chunks {
  const length = content.reduce((sum, chunk) => sum + chunk.length, 0);
  const digits = [length >> 16, (length >> 8) & 0xff, length & 0xff];
  const long = withoutLeadingZeros(Uint8Array.from(digits));
  const header = length < 0x80 ? [tag, length] : [tag, 0x80 | long.length, ...long];
  return [Uint8Array.from(header), ...content];
}
