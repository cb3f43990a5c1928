/** @module Recovers a key's two primes from k shares. Like the dealer, it runs in a short-lived process. */
import { HsmError } from "../../base/errors.js";
import { factorsBy } from "./factors.js";
import type { KeyShare } from "./key-share.js";
import { interpolation } from "../math/polynomial.js";
import { multiplierOf } from "./sharing.js";
import type { GroupKey } from "../types.js";

/**
 * p and q, p > q, from the shares of k distinct parties, which must have passed `verifyKeyShare`.
 * @throws HsmError `ERR_INVALID_KEY_SHARE` if they do not reconstruct the key
 */
export function recoverPrimes(
  group: GroupKey,
  shares: readonly KeyShare[],
): { p: bigint; q: bigint } {
  const { modulus, publicExponent, threshold } = group;
  const quorum = shares.map(({ index }) => index);
  if (quorum.length !== threshold || new Set(quorum).size !== threshold) {
    throw new HsmError(
      "ERR_INVALID_KEY_SHARE",
      `expected ${threshold} parties' shares, got ${quorum.length}`,
    );
  }
  const { denominator, coefficients } = interpolation(quorum, 0);
  const sum = shares.reduce((all, { secret }, i) => all + (coefficients[i] ?? 0n) * secret, 0n);
  // The sum is denominator·K·d modulo m, and e·d is 1: so this is a multiple of m = λ(N)/2.
  const difference = publicExponent * sum - denominator * multiplierOf(group);
  const factors = factorsBy(modulus, 2n * (difference < 0n ? -difference : difference));
  if (factors === undefined) {
    throw new HsmError("ERR_INVALID_KEY_SHARE", "the shares do not reconstruct the key");
  }
  const { p, q } = factors;
  return p > q ? { p, q } : { p: q, q: p };
}
