/** @module The validated public values of a recorded key, which nodes use to sign and others use to verify. */
import { isEcdsa } from "../dns/ecdsa-curves.js";
import { HsmError, unlessRefused } from "../base/errors.js";
import { fromBase64url, toBase64url } from "../base/util/encoding.js";
import { openPartyKey, partySchemeOf } from "../scheme/party-schemes.js";
import type { PartyKey, PublicRecord } from "../scheme/scheme.js";
import { schemeNameOf } from "../scheme/rsa/party.js";
import type { Proposal } from "../streams/wire/key-event.js";
import type { KeyRefreshed } from "../streams/wire/refreshes.js";
import type { PublicNumbers, RsaNumbers } from "./public-key.js";
import type { Fields } from "../streams/wire/written.js";
import type { KeyEvent } from "../streams/wire/keys.js";

/** Whether this version implements the key's scheme. If not, it can only track the key's life cycle. */
export function isKnownScheme(proposal: Proposal): boolean {
  return partySchemeOf(proposal) !== undefined;
}

/** Whether the key was imported, so that others may know it. Imported RSA keys have their own scheme. */
export function isImportedProposal({ algorithm, scheme, imported }: Proposal): boolean {
  if (imported === true) return true;
  const integers = schemeNameOf("integers");
  return algorithm === integers.algorithm && scheme === integers.scheme;
}

/** How many compromised nodes the key tolerates. 0 for a scheme that this version does not know. */
export function toleratedCompromises(
  proposal: Pick<Proposal, "algorithm" | "scheme" | "threshold">,
): number {
  const { threshold } = proposal;
  const scheme = partySchemeOf(proposal);
  return scheme === undefined ? 0 : (scheme.maxStolen?.(threshold) ?? threshold - 1);
}

/**
 * Cache the result: it costs as much as several signatures, and per-dealing precomputation is keyed by this
 * object.
 * @throws HsmError `ERR_UNSUPPORTED_MECHANISM` for an unknown scheme, `ERR_INVALID_MESSAGE` if the public
 * values are not those of a valid dealing
 */
export function openProposedKey(proposal: Proposal): PartyKey {
  return openPartyKey(readPublicRecord(proposal));
}

export function readPublicRecord(proposal: Proposal): PublicRecord {
  const { algorithm, scheme, threshold, parties } = proposal;
  const numbers = Object.fromEntries(
    numberFields.flatMap((field) => {
      const value = readNumber(proposal, field);
      if (value === undefined) return [];
      return [[field, typeof value === "string" ? decodeNumber(value) : value.map(decodeNumber)]];
    }),
  );
  return { algorithm, scheme, threshold, parties: parties.length, numbers };
}

/**
 * An elliptic-curve public key in its standard encoding. Undefined for RSA, an unknown scheme or invalid
 * values.
 */
export function findPoint(
  proposal: Proposal,
  open: (proposal: Proposal) => PartyKey = openProposedKey,
): Uint8Array | undefined {
  if (proposal.algorithm === "rsa" || !isKnownScheme(proposal)) return undefined;
  return unlessRefused(() => open(proposal).point);
}

/** The public key as in a DNSKEY record, base64url; for RSA, only the modulus. Undefined for an unknown scheme. */
export function dnskeyNameOf(proposal: Proposal): string | undefined {
  const { algorithm, modulus } = proposal;
  if (algorithm === "rsa") return modulus;
  const point = findPoint(proposal);
  if (point === undefined) return undefined;
  // RFC 6605 leaves out the byte that says "uncompressed".
  return toBase64url(isEcdsa(algorithm) ? point.subarray(1) : point);
}

/** A public number of the proposal, as text. Only a refreshed dealing has a `verificationRoot`. */
function readNumber(
  proposal: Proposal & Pick<Partial<KeyRefreshed>, "verificationRoot">,
  field: (typeof numberFields)[number],
): string | readonly string[] | undefined {
  return proposal[field];
}

/** The public key that verifies a dealt key's signatures, for any scheme. */
export function publicNumbersOf({ point, record: { numbers } }: PartyKey): PublicNumbers {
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

export type ProposedNumbers = Fields<
  Pick<KeyEvent<"joint-recorded">, (typeof numberFields)[number]>
>;

/** Encodes a dealt key's public values as proposal fields: the inverse of `openProposedKey`. */
export function proposedNumbers({ numbers }: PublicRecord): ProposedNumbers {
  return Object.fromEntries(
    Object.entries(numbers).map(([field, value]) => [
      field,
      value instanceof Uint8Array ? toBase64url(value) : value.map(toBase64url),
    ]),
  );
}

/** Whether the proposal has exactly the public values of this record. */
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

/** An RSA public key as big-endian bytes. Both fields are empty for other algorithms. */
export function rsaPublicKeyOf({ modulus, publicExponent }: Proposal): RsaNumbers {
  return { modulus: decodeNumber(modulus), publicExponent: decodeNumber(publicExponent) };
}

function decodeNumber(number = ""): Uint8Array {
  return fromBase64url(number, "number of a key");
}
