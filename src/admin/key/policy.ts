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
  const allEncodings = distinct([
    ...optional(choices.decrypt, "decrypt" as const),
    // A decryption key gets the default signature encodings only with --allow-raw.
    ...(choices.encoding ?? (choices.decrypt === true && allowRaw !== true ? [] : padded)),
    ...optional(allowOpaque, "pkcs1v15-opaque" as const),
    ...optional(allowRaw, "raw" as const),
  ]);
  const allHashes = distinct([...optional(allowSha1, "sha1" as const), ...(choices.hash ?? safe)]);
  // On import, the key file determines the algorithm, so unchanged defaults are omitted here.
  const isAlgorithmUnknown = choices.algorithm === undefined;
  return {
    ...(isAlgorithmUnknown && allEncodings.join() === padded.join()
      ? {}
      : { encodings: allEncodings }),
    ...(isAlgorithmUnknown && allHashes.join() === safe.join() ? {} : { hashes: allHashes }),
    proofs,
    ...omitUndefined({ maxInputs, clients: client, rate, zone, types, exceptTypes, maxValidity }),
  };
}

function optional<T>(isWanted: boolean | undefined, one: T): T[] {
  return isWanted === true ? [one] : [];
}

function distinct<T>(values: readonly T[]): T[] {
  return [...new Set(values)];
}
