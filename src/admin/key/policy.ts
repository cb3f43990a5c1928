/** @module Derives a new key's policy from what the operator allows and restricts. */
import {
  defaultPolicyOf,
  type Encoding,
  type GenerateKeyOptions,
  type Hash,
  type KeyAlgorithm,
  type RateLimit,
} from "../../client/index.js";
import { omitUndefined } from "../../base/util/defined-fields.js";

export interface PolicyChoices {
  readonly algorithm?: KeyAlgorithm;
  readonly allowSha1?: boolean;
  readonly allowOpaque?: boolean;
  readonly allowRaw?: boolean;
  readonly decrypt?: boolean;
  readonly proofs: "on-failure" | "always";
  readonly hash?: Hash[];
  readonly encoding?: Encoding[];
  readonly client?: string[];
  readonly maxInputs?: number;
  readonly rate?: RateLimit;
  readonly zone?: string;
  readonly types?: string[];
  readonly exceptTypes?: string[];
  readonly maxValidity?: number;
}

export function policyOf(choices: PolicyChoices): NonNullable<GenerateKeyOptions["policy"]> {
  const { allowOpaque, allowRaw, allowSha1, maxInputs, client, rate, proofs, zone } = choices;
  const { types, exceptTypes, maxValidity } = choices;
  const { encodings: padded, hashes: safe } = defaultPolicyOf(choices.algorithm ?? "rsa");
  // A decryption key gets the default signature encodings only with --allow-raw.
  const signing = choices.encoding ?? (choices.decrypt && !allowRaw ? [] : padded);
  const encodings = new Set<Encoding>(choices.decrypt ? ["decrypt", ...signing] : signing);
  if (allowOpaque) encodings.add("pkcs1v15-opaque");
  if (allowRaw) encodings.add("raw");
  const hashes = new Set<Hash>(allowSha1 ? ["sha1"] : []).union(new Set(choices.hash ?? safe));
  // On import, the key file determines the algorithm, so unchanged defaults are omitted here.
  const unlessDefault = <T>(values: Set<T>, usual: readonly T[]): T[] | undefined =>
    choices.algorithm === undefined && [...values].join() === usual.join()
      ? undefined
      : [...values];
  return omitUndefined({
    encodings: unlessDefault(encodings, padded),
    hashes: unlessDefault(hashes, safe),
    proofs,
    maxInputs,
    clients: client,
    rate,
    zone,
    types,
    exceptTypes,
    maxValidity,
  });
}
