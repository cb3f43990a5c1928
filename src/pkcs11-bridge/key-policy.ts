/** @module Converts between a key's policy and CKA_ALLOWED_MECHANISMS. */
import {
  defaultPolicyOf,
  hashes as allHashes,
  type KeyAlgorithm,
  type KeyPolicy,
} from "../client/index.js";
import { ckm, ckr } from "./ckr.js";
import { CkrError } from "./ckr-error.js";
import { hashMechanisms, mechanismName } from "./mechanisms.js";

type Scope = Pick<KeyPolicy, "encodings" | "hashes">;

const { RSA_PKCS, RSA_PKCS_PSS, RSA_X_509, RSA_PKCS_OAEP } = ckm;

/** The mechanisms that the nodes serve under a policy. */
export function mechanismsOf({ encodings, hashes }: Scope): number[] {
  const allowed = new Set<number>();
  for (const encoding of encodings) {
    if (encoding === "eddsa") allowed.add(ckm.EDDSA);
    if (encoding === "ecdsa") allowed.add(ckm.ECDSA);
    if (encoding === "decrypt")
      [RSA_PKCS, RSA_PKCS_OAEP, RSA_X_509].forEach((one) => allowed.add(one));
    if (encoding === "raw") allowed.add(RSA_X_509);
    if (encoding === "pkcs1v15" || encoding === "pkcs1v15-opaque") allowed.add(RSA_PKCS);
    if (encoding === "pss") allowed.add(RSA_PKCS_PSS);
    for (const hash of hashes) {
      const { pkcs1, pss, ecdsa } = hashMechanisms[hash];
      if (encoding === "ecdsa" && ecdsa !== undefined) allowed.add(ecdsa);
      if (encoding === "pkcs1v15") allowed.add(pkcs1);
      if (encoding === "pss") allowed.add(pss);
    }
  }
  return [...allowed].toSorted((one, other) => one - other);
}

/** The mechanisms of a key that needs preimages. The module sends those because the list has no digest mechanism. */
export function hashingMechanismsOf(policy: Scope): number[] {
  const encodings = policy.encodings.filter((one) => one === "pkcs1v15" || one === "ecdsa");
  const unhashed = mechanismsOf({ encodings, hashes: [] });
  return mechanismsOf({ ...policy, encodings }).filter((one) => !unhashed.includes(one));
}

interface PolicyRequest {
  readonly algorithm: KeyAlgorithm;
  readonly decrypts: boolean;
  /** The template's CKA_ALLOWED_MECHANISMS. Empty if it has none. */
  readonly mechanisms: readonly number[];
}

/**
 * The policy of a key that an application creates. A list of mechanisms only narrows the default.
 * @throws CkrError ATTRIBUTE_VALUE_INVALID if the nodes cannot enforce the list
 */
export function policyFor(request: PolicyRequest, allowSha1: boolean): Partial<KeyPolicy> {
  const { algorithm, decrypts, mechanisms } = request;
  let policy: Partial<KeyPolicy> = {};
  if (algorithm === "rsa" && decrypts) policy = { encodings: ["decrypt"] };
  // Ed25519 takes no digests.
  else if (algorithm !== "ed25519" && allowSha1) policy = { hashes: allHashes };
  if (mechanisms.length === 0) return policy;
  return narrowed({ ...defaultPolicyOf(algorithm), ...policy }, mechanisms);
}

function narrowed(widest: Scope, listed: readonly number[]): Scope {
  const isListed = (scope: Scope): boolean =>
    mechanismsOf(scope).some((one) => listed.includes(one));
  const encodings = widest.encodings.filter((one) => isListed({ ...widest, encodings: [one] }));
  if (encodings.length === 0) {
    throw refusal(listed, `this key can use only ${names(mechanismsOf(widest))}`);
  }
  // A mechanism that takes a precomputed digest allows every hash.
  const unhashed = mechanismsOf({ encodings, hashes: [] });
  const isPrehashed = (one: Scope["encodings"][number]): boolean =>
    isListed({ encodings: [one], hashes: [] });
  const hashes = widest.hashes.filter((hash) =>
    encodings.every((one) => isListed({ encodings: [one], hashes: [hash] })),
  );
  // An RSA digest names its hash, so the nodes see no difference between CKM_RSA_PKCS and a listed mechanism that hashes.
  const isEquivalent = (one: number): boolean =>
    !encodings.includes("decrypt") && (one === RSA_PKCS || one === RSA_PKCS_PSS);
  const excess = unhashed.filter((one) => !listed.includes(one) && !isEquivalent(one));
  if (excess.length > 0) {
    const text = `the nodes cannot tell these from ${names(excess)}: add that to the list`;
    throw refusal(listed, text);
  }
  const served = mechanismsOf({ encodings, hashes });
  const explicit = encodings.filter((one) => !isPrehashed(one));
  const lost = mechanismsOf({ ...widest, encodings: explicit }).filter(
    (one) => listed.includes(one) && !served.includes(one),
  );
  if (lost.length > 0) {
    const text = "a policy has one list of hashes: list the same hashes for PKCS #1 v1.5 and PSS";
    throw refusal(listed, text);
  }
  return { encodings, hashes };
}

function names(mechanisms: readonly number[]): string {
  return mechanisms.slice(0, 12).map(mechanismName).join(", ");
}

function refusal(listed: readonly number[], why: string): CkrError {
  const text = `CKA_ALLOWED_MECHANISMS lists ${names(listed.slice(0, 6))}${listed.length > 6 ? " and others" : ""}, but ${why}`;
  return new CkrError(ckr.ATTRIBUTE_VALUE_INVALID, text);
}
