/** @module The checked public numbers of a recorded key: what nodes sign with, and clients and auditors verify by. */
import { HsmError } from "../errors.js";
import { fromBase64url, toBase64url } from "../util/encoding.js";
import {
  modulusSizes,
  openKey,
  schemeOf,
  shoupIntegers,
  type PublicRecord,
  type ThresholdKey,
} from "../scheme/index.js";
import type { Proposal } from "../streams/key-event.js";
import type { KeyRefreshed } from "../streams/refreshes.js";
import type { PublicNumbers, RsaNumbers } from "./public-key.js";

/** Whether this version can do more with a key than follow its life. */
export function isKnownScheme(proposal: Proposal): boolean {
  return schemeOf(proposal) !== undefined;
}

/** Whether the key was made elsewhere, and others may know it. RSA keys have a scheme of their own then. */
export function isFromElsewhere({ algorithm, scheme, imported }: Proposal): boolean {
  if (imported === true) return true;
  return algorithm === shoupIntegers.algorithm && scheme === shoupIntegers.scheme;
}

/** Whether it is an RSA key of a size that releases up to 0.2.0 cannot sign with. */
export function hasNewSize(proposal: Proposal): boolean {
  if (proposal.algorithm !== "rsa" || proposal.modulus === undefined) return false;
  const modulus = Buffer.from(proposal.modulus, "base64url");
  const isWholeBytes = (modulus[0] ?? 0) >= 0x80;
  return !isWholeBytes || !(isFromElsewhere(proposal) || modulusSizes.includes(8 * modulus.length));
}

/** How many nodes may be stolen, and the key stays secret. None for all that this version knows of a later scheme. */
export function mayBeStolen(
  proposal: Pick<Proposal, "algorithm" | "scheme" | "threshold">,
): number {
  const { threshold } = proposal;
  const scheme = schemeOf(proposal);
  return scheme === undefined ? 0 : (scheme.maxStolen?.(threshold) ?? threshold - 1);
}

/**
 * Keep the result: it costs as much as some signatures, and what is computed for a dealing is found by this object.
 * @throws HsmError `ERR_UNSUPPORTED_MECHANISM` for a key of a later version's scheme, `ERR_INVALID_MESSAGE` when its
 * numbers are those of no dealing
 */
export function thresholdKeyOf(proposal: Proposal): ThresholdKey {
  const { algorithm, scheme, threshold, parties } = proposal;
  const numbers = Object.fromEntries(
    numberFields.flatMap((field) => {
      const value = numberIn(proposal, field);
      if (value === undefined) return [];
      return [[field, typeof value === "string" ? bytesOf(value) : value.map(bytesOf)]];
    }),
  );
  return openKey({ algorithm, scheme, threshold, parties: parties.length, numbers });
}

/**
 * The public key of an elliptic key, as its standard writes it; undefined for an RSA key, and for one that this version
 * knows nothing of.
 */
export function pointOf(
  proposal: Proposal,
  open: (proposal: Proposal) => ThresholdKey = thresholdKeyOf,
): Uint8Array | undefined {
  if (proposal.algorithm === "rsa" || !isKnownScheme(proposal)) return undefined;
  try {
    return open(proposal).point;
  } catch (error) {
    if (error instanceof HsmError) return undefined;
    throw error;
  }
}

/**
 * The public key as a DNSKEY record has it, base64url; of an RSA key the modulus alone. Undefined for a key that this
 * version knows nothing of.
 */
export function dnskeyNameOf(proposal: Proposal): string | undefined {
  const { algorithm, modulus } = proposal;
  if (algorithm === "rsa") return modulus;
  const point = pointOf(proposal);
  if (point === undefined) return undefined;
  // RFC 6605 leaves out the byte that says "uncompressed".
  return toBase64url(algorithm === "p256" ? point.subarray(1) : point);
}

/** Only a refreshed dealing has a `verificationRoot`. */
function numberIn(
  proposal: Proposal & Pick<Partial<KeyRefreshed>, "verificationRoot">,
  field: (typeof numberFields)[number],
): string | readonly string[] | undefined {
  return proposal[field];
}

/** What signatures of a dealt key are verified by, whatever its scheme. */
export function publicNumbersOf({ point, record: { numbers } }: ThresholdKey): PublicNumbers {
  if (point !== undefined) return { point };
  const { modulus, publicExponent } = numbers;
  if (modulus instanceof Uint8Array && publicExponent instanceof Uint8Array) {
    return { modulus, publicExponent };
  }
  throw new HsmError(
    "ERR_UNSUPPORTED_MECHANISM",
    "a key of this scheme has no public key of its own",
  );
}

/** The other way: a dealt key's numbers as its proposal has them. */
export function proposedNumbers({ numbers }: PublicRecord): Readonly<Record<string, unknown>> {
  return Object.fromEntries(
    Object.entries(numbers).map(([field, value]) => [
      field,
      value instanceof Uint8Array ? toBase64url(value) : value.map(toBase64url),
    ]),
  );
}

/** Whether the proposal has the numbers of this record, and no others. */
export function followsFrom(proposal: Proposal, record: PublicRecord): boolean {
  const expected = proposedNumbers(record);
  return numberFields.every(
    (field) => JSON.stringify(Reflect.get(proposal, field)) === JSON.stringify(expected[field]),
  );
}

const numberFields = [
  "modulus",
  "publicExponent",
  "verificationBase",
  "verificationKeys",
  "verificationRoot",
  "public",
] as const;

/** What an RSA key's signatures are verified by, as programs know it: big-endian bytes; empty for other keys. */
export function rsaPublicKeyOf({ modulus, publicExponent }: Proposal): RsaNumbers {
  return { modulus: bytesOf(modulus), publicExponent: bytesOf(publicExponent) };
}

function bytesOf(number = ""): Uint8Array {
  return fromBase64url(number, "number of a key");
}
