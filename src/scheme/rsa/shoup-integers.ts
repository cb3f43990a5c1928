/**
 * @module Shoup's RSA signatures for imported keys with arbitrary primes. Only the dealing differs from
 * `shoup.ts`; see `sharing.ts`.
 */
import { HsmError } from "../../base/errors.js";
import { bitLength, bytesToNumber, concatBytes, numberToBytes } from "../math/bytes.js";
import { smooth } from "./integer-base.js";
import { dealOverIntegers } from "./integer-dealer.js";
import { isExponent } from "./group-key.js";
import { parseKeyShare } from "./key-share.js";
import { interpolation } from "../math/polynomial.js";
import { factorsBy } from "./factors.js";
import { multiplierOf } from "./sharing.js";
import { recoverFromShares, ShoupKey, asDealt, type RsaScheme } from "./shoup.js";
import type { RsaPrivateKey } from "../types.js";
import { rsaKeyOf, groupIn, shoupParty } from "./party.js";

export const shoupIntegers: RsaScheme = {
  ...shoupParty("integers"),
  open: (record) => new ShoupKey(groupIn(record, "integers")),
  prepare() {
    const text = "keys of this scheme can only be imported, not generated";
    return Promise.reject(new HsmError("ERR_UNSUPPORTED_MECHANISM", text));
  },
  recover(key, secrets) {
    const group = rsaKeyOf(key);
    const shares = secrets.map((secret) => parseKeyShare(secret, group));
    try {
      const { modulus, publicExponent } = group;
      const { denominator, coefficients } = interpolation(
        shares.map(({ index }) => index),
        0,
      );
      const sum = shares.reduce((all, { secret }, i) => all + (coefficients[i] ?? 0n) * secret, 0n);
      // Shares that match the record give a multiple of the order of v, even if someone with the primes has spoilt them.
      const multiple = publicExponent * sum - denominator * multiplierOf(group);
      const factors = factorsBy(modulus, smooth * (multiple < 0n ? -multiple : multiple));
      if (factors !== undefined) return privateKeyBytes({ ...factors, publicExponent });
      throw new HsmError("ERR_INVALID_KEY_SHARE", "the shares do not reconstruct the key");
    } finally {
      for (const share of shares) share.erase();
    }
  },
  recoverFromBackups: (key, backups) => recoverFromShares(shoupIntegers, key, backups),
  primesOf: parsePrivateKey,
  canDeal: (key, parties) => isExponent(rsaKeyOf(key).publicExponent, parties),
  deal(whole, parties, threshold) {
    return asDealt(dealOverIntegers({ ...parsePrivateKey(whole), parties, threshold }));
  },
};

const exponentLength = 8;

/** What `deal` takes: e in 8 bytes, then both primes, each in half of the rest. Secret. */
export function privateKeyBytes({ p, q, publicExponent }: RsaPrivateKey): Uint8Array {
  const length = Math.ceil(Math.max(bitLength(p), bitLength(q)) / 8);
  const parts = [
    numberToBytes(publicExponent, exponentLength),
    numberToBytes(p, length),
    numberToBytes(q, length),
  ];
  const bytes = concatBytes(parts);
  for (const part of parts) part.fill(0);
  return bytes;
}

function parsePrivateKey(whole: Uint8Array): RsaPrivateKey {
  const middle = (exponentLength + whole.length) / 2;
  return {
    publicExponent: bytesToNumber(whole.subarray(0, exponentLength)),
    p: bytesToNumber(whole.subarray(exponentLength, middle)),
    q: bytesToNumber(whole.subarray(middle)),
  };
}
