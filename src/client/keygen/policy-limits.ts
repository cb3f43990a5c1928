/** @module Converts between the library's `KeyPolicy` and the signing limits of a proposal. */
import { dnssecAlgorithmOf } from "../../dns/ecdsa-curves.js";
import { typeNumber, typeOf } from "../../dns/names.js";
import { HsmError } from "../../base/errors.js";
import type { Limits } from "../../keys/limits.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { ascending } from "../../base/util/threshold.js";
import { encodings, hashes as allHashes, type KeyAlgorithm, type KeyPolicy } from "../api.js";
import type { BackupHead } from "../../keys/custodians/backup.js";
import type { Proposal } from "../../streams/wire/key-event.js";

/**
 * The limits that a policy asks for. An Ed25519 key with only a zone has none, because its field `zone` is enough.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export function limitsOf(kind: KeyAlgorithm, policy: Partial<KeyPolicy>): Limits | undefined {
  const { zone, dnssecAlgorithm, types, exceptTypes, maxValidity, hashes } = policy;
  const hasMore = (dnssecAlgorithm ?? types ?? exceptTypes ?? maxValidity) !== undefined;
  if (!hasMore && (zone === undefined || kind === "ed25519")) return undefined;
  if (zone === undefined) {
    throw new HsmError("ERR_INVALID_ARGUMENT", "signing limits need a zone: specify --zone");
  }
  return {
    zone,
    algorithm: dnssecAlgorithm ?? dnssecAlgorithmOf(kind) ?? (hashes?.join() === "sha512" ? 10 : 8),
    types: types && numbersOf(types),
    exceptTypes: exceptTypes && numbersOf(exceptTypes),
    maxValidity,
  };
}

function numbersOf(names: readonly string[]): number[] {
  const numbers = names.map((name) => {
    const number = typeNumber(name);
    if (number !== undefined) return number;
    const text = `unknown record type ${JSON.stringify(name)}: expected a name such as DNSKEY or TYPE65534`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  });
  return ascending([...new Set(numbers)]);
}

/** The inverse of `limitsOf`. */
function policyOfLimits(limits: Limits | undefined): Partial<KeyPolicy> {
  if (limits === undefined) return {};
  const { zone, algorithm, types, exceptTypes, maxValidity } = limits;
  return {
    zone,
    dnssecAlgorithm: algorithm,
    ...(types === undefined ? {} : { types: types.map(typeOf) }),
    ...(exceptTypes === undefined ? {} : { exceptTypes: exceptTypes.map(typeOf) }),
    ...omitUndefined({ maxValidity }),
  };
}

/** The policy that a key's proposal or backup records. */
export function policyOf(terms: Proposal | BackupHead): KeyPolicy {
  const {
    maxInputs,
    proofs,
    clients,
    zone,
    rateLimit: signatures,
    ratePeriodSeconds: perSeconds,
  } = terms;
  const rate =
    signatures === undefined || perSeconds === undefined ? undefined : { signatures, perSeconds };
  return {
    encodings: encodings.filter((name) => terms.encodings.includes(name)),
    hashes: allHashes.filter((name) => terms.hashes.includes(name)),
    maxInputs,
    proofs,
    ...omitUndefined({ clients, rate, zone }),
    ...policyOfLimits(terms.limits),
  };
}
