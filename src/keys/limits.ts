/**
 * @module Signing limits, which confine a key to the RRSIGs of one zone. The checks rely only on their arguments, so
 * they hold whatever else the key's policy allows.
 */
import { createHash } from "node:crypto";
import { curveWith } from "../dns/ecdsa-curves.js";
import { algorithmName, nameInWire, typeOf, wireOf } from "../dns/names.js";
import { rrsetFault, rrsigHead } from "../dns/signed-data.js";
import type { Encoding, Hash, KeyAlgorithm } from "../scheme/index.js";
import type { Proposal } from "../streams/wire/key-event.js";
import type { Limits } from "../streams/wire/limits.js";
import type { SignRequest } from "../streams/wire/requests.js";
import { fromHex } from "../base/util/encoding.js";

export type { Limits };

export interface LimitClock {
  /** Milliseconds since 1970. */
  readonly now: number;
  readonly toleranceMs: number;
}

/** How a request asks for a signature of a DNSSEC algorithm. */
interface DnssecMechanism {
  readonly keyAlgorithm: KeyAlgorithm;
  readonly encoding: Extract<Encoding, "pkcs1v15" | "ecdsa" | "eddsa">;
  readonly hash?: Hash;
}

/** How a DNSSEC algorithm signs. Undefined if limits do not support it. With SHA-1, a collision would bypass them. */
export function findDnssecMechanism(algorithm: number): DnssecMechanism | undefined {
  if (algorithm === 8) return { keyAlgorithm: "rsa", encoding: "pkcs1v15", hash: "sha256" };
  if (algorithm === 10) return { keyAlgorithm: "rsa", encoding: "pkcs1v15", hash: "sha512" };
  if (algorithm === 15) return { keyAlgorithm: "ed25519", encoding: "eddsa" };
  const curve = curveWith("dnssec", algorithm);
  return curve && { keyAlgorithm: curve.algorithm, encoding: "ecdsa", hash: curve.hash };
}

/** Why a proposal's limits are inconsistent, or undefined if they are valid or absent. */
export function limitsFault(
  proposal: Pick<Proposal, "limits" | "requires" | "algorithm" | "encodings" | "hashes">,
): string | undefined {
  const { limits, requires = [], encodings, hashes } = proposal;
  if (requires.includes("limits") !== (limits !== undefined)) {
    return 'a key must require "limits" if and only if it has limits';
  }
  if (limits === undefined) return undefined;
  const { zone, algorithm, types, exceptTypes } = limits;
  if (nameInWire(wireOf(zone), 0)?.name !== zone) {
    return `expected a zone like example.com., got ${zone}`;
  }
  if (types && exceptTypes) return "list either the allowed record types or the excepted ones";
  const mechanism = findDnssecMechanism(algorithm);
  const name = algorithmName(algorithm);
  if (mechanism?.keyAlgorithm !== proposal.algorithm) {
    return `${proposal.algorithm} keys with limits cannot sign with ${name}`;
  }
  const { encoding, hash = "sha512" } = mechanism;
  return encodings.join() === encoding && hashes.join() === hash
    ? undefined
    : `a key with limits signs with one DNSSEC algorithm: for ${name}, allow only the encoding ${encoding} and the hash ${hash}`;
}

type SignedData = Pick<SignRequest, "encoding" | "inputs" | "preimages">;

/** The data that the request claims to sign. Only `limitsViolation` proves that it matches the inputs. */
export function decodePreimages({ encoding, inputs, preimages = [] }: SignedData): Uint8Array[] {
  return (encoding === "eddsa" ? inputs : preimages).map((hex) => fromHex(hex, "preimage"));
}

/** Why the limits forbid the request, or undefined. A `test` is exempt, because `policyViolation` fixes its input. */
export function limitsViolation(
  request: SignedData & Pick<SignRequest, "kind" | "algorithm" | "hash">,
  limits: Limits,
  clock: LimitClock,
): string | undefined {
  if (request.kind === "test") return undefined;
  const mechanism = findDnssecMechanism(limits.algorithm);
  const hash = mechanism?.hash;
  const isOfAlgorithm =
    request.algorithm === mechanism?.keyAlgorithm &&
    request.encoding === mechanism.encoding &&
    // An ECDSA signature does not depend on the name of the hash.
    (request.hash === hash || (request.encoding === "ecdsa" && request.hash === undefined));
  if (!isOfAlgorithm) return `the key signs only with ${algorithmName(limits.algorithm)}`;
  const preimages = decodePreimages(request);
  if (preimages.length !== request.inputs.length) {
    return `the key signs only RRsets of ${limits.zone}, and this is a digest without its data`;
  }
  for (const [index, preimage] of preimages.entries()) {
    if (hash && createHash(hash).update(preimage).digest("hex") !== request.inputs[index]) {
      return `the digest is not the ${hash} hash of its preimage`;
    }
    const fault = preimageFault(preimage, limits, clock);
    if (fault !== undefined) return fault;
  }
  return undefined;
}

export function allowsType({ types, exceptTypes }: Limits, type: number): boolean {
  return types?.includes(type) !== false && exceptTypes?.includes(type) !== true;
}

function preimageFault(data: Uint8Array, limits: Limits, clock: LimitClock): string | undefined {
  const { zone, algorithm, maxValidity } = limits;
  const fault = rrsetFault(data, zone, "current", algorithm);
  if (fault !== undefined) return `the key signs only RRsets of ${zone}, and this is ${fault}`;
  const { type, expiration } = rrsigHead(data);
  if (!allowsType(limits, type)) {
    return `the key does not sign RRsets of type ${typeOf(type)}`;
  }
  if (maxValidity === undefined) return undefined;
  // Serial number arithmetic (RFC 1982): a time that seems long past would become a future one.
  const left = (expiration - Math.floor(clock.now / 1000)) | 0;
  if (left <= 0) return "the signature's expiration is not in the future";
  return left <= maxValidity + clock.toleranceMs / 1000
    ? undefined
    : `the signature would expire in ${left} s, and the key allows at most ${maxValidity} s`;
}
