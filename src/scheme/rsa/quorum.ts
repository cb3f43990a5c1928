/**
 * @module Finds k shares that combine, and identifies the invalid ones. The paper verifies a proof for every
 * share first. Here the signature validates the shares, at the cost of one public-key operation.
 *
 * A quorum's shares define a polynomial g of degree below k in the exponent. A valid signature shows g(0) =
 * f(0), where f is the dealt polynomial. A single invalid share breaks that, but *two or more colluding
 * parties can choose errors that cancel*. The signature is then valid, and an honest share outside the quorum
 * looks wrong.
 *
 * Such a g ≠ f meets f at 0, and therefore in at most k-2 honest parties. With at most k-1 corrupt parties, at
 * most 2k-3 shares lie on g. So 2k-2 shares on one polynomial lie on f, and any share off it is proven
 * invalid. A false accusation takes k parties, who have the key anyway. With fewer shares, outliers are only
 * suspects and a share proof decides. That is always so for imported keys, whose primes may be known.
 */
import { createHash } from "node:crypto";
import { ascending } from "../../base/util/threshold.js";
import { subsets } from "../math/subsets.js";
import { tryCombine } from "./combine.js";
import { productOfPowers } from "../math/modexp.js";
import { interpolation } from "../math/polynomial.js";
import { messageRepresentative, numberInRange } from "./share.js";
import { provesByOthers } from "./sharing.js";
import type { GroupKey, SignatureShare } from "../types.js";

/** A signature and what it tells about the shares. All lists are party indices, ascending. */
export interface QuorumResult {
  /** Checked. As long as the modulus. */
  readonly signature: Uint8Array;
  /** The k parties whose shares were combined. */
  readonly quorum: number[];
  /** Parties whose shares are proven invalid, assuming that fewer than k parties are corrupt. */
  readonly culprits: number[];
  /**
   * Parties whose shares are inconsistent with the quorum's, where only a share proof can show which side is
   * wrong. If a suspect proves its share, the suspicion moves to the quorum.
   */
  readonly suspects: number[];
}

/**
 * Limits the work that invalid shares can cause a client. Up to 11 parties this covers every quorum. Beyond
 * that it is a sample, and if the sample fails, share proofs must filter the shares first.
 */
export const maxQuorumsTried = 500;

/**
 * Finds k of the shares that combine, and judges the others by them. Of a party's shares the first counts.
 * Deterministic. Undefined when there are fewer than k parties, or no quorum was found within
 * `maxQuorumsTried` combinations.
 * @throws HsmError `ERR_INVALID_ARGUMENT` for an encoded message out of range.
 */
export function findQuorum(
  group: GroupKey,
  encodedMessage: Uint8Array,
  shares: readonly SignatureShare[],
): QuorumResult | undefined {
  const x = numberInRange(group, encodedMessage);
  const byParty = new Map(shares.toReversed().map((share) => [share.index, share]));
  const distinct = [...byParty.values()].toReversed();
  for (const quorum of quorums(distinct, group.threshold, encodedMessage)) {
    const [signature] = tryCombine(group, [{ x, shares: quorum }]);
    if (signature === undefined) continue;
    const judged = judge(group, distinct, quorum);
    // Throws for a message that has no valid shares, so that no party is blamed for it.
    if (judged.culprits.length + judged.suspects.length > 0)
      messageRepresentative(group, encodedMessage);
    return { signature, ...judged };
  }
  messageRepresentative(group, encodedMessage);
  return undefined;
}

function judge(
  group: GroupKey,
  shares: readonly SignatureShare[],
  quorum: readonly SignatureShare[],
): Omit<QuorumResult, "signature"> {
  const others = shares.filter((share) => !quorum.includes(share));
  const wrong = listParties(others.filter((share) => !liesOnPolynomial(group, quorum, share)));
  const isMany = shares.length - wrong.length >= 2 * group.threshold - 2;
  const certain = isMany && provesByOthers(group);
  return {
    quorum: listParties(quorum),
    culprits: certain ? wrong : [],
    suspects: certain ? [] : wrong,
  };
}

/**
 * Whether a share x_j lies on the polynomial through the quorum's, in the exponent:
 * (x_j²)^D = Π (x_i²)^{λ_i} with λ for the point j, negative exponents on the other side. D has small factors
 * only, so raising to it loses nothing among squares, whose order is p'q'.
 */
function liesOnPolynomial(
  { modulus }: GroupKey,
  quorum: readonly SignatureShare[],
  share: SignatureShare,
): boolean {
  const indices = quorum.map(({ index }) => index);
  const { denominator, coefficients } = interpolation(indices, share.index);
  const left: [bigint, bigint][] = [[share.value, denominator]];
  const right: [bigint, bigint][] = [];
  for (const [i, { value }] of quorum.entries()) {
    const coefficient = coefficients[i] ?? 0n;
    if (coefficient > 0n) right.push([value, coefficient]);
    else left.push([value, -coefficient]);
  }
  const difference = productOfPowers(left, modulus) ** 2n - productOfPowers(right, modulus) ** 2n;
  return difference % modulus === 0n;
}

/**
 * Yields the first k shares, then all k-subsets in lexicographic order, or a sample if there are too many. The
 * message seeds the sample, so an audit can repeat it and an attacker cannot plan for it across messages.
 */
export function* quorums<T>(
  shares: readonly T[],
  threshold: number,
  seed: Uint8Array,
): Generator<readonly T[]> {
  if (shares.length < threshold) return;
  if (countSubsets(shares.length, threshold) <= maxQuorumsTried) {
    yield* subsets(shares, threshold);
    return;
  }
  yield shares.slice(0, threshold);
  for (let attempt = 1; attempt < maxQuorumsTried; attempt++) {
    // 16 bits of rank for each of at most 32 parties.
    const ranks = createHash("sha512").update(seed).update(String(attempt)).digest();
    yield shares
      .map((share, i) => ({ share, rank: ranks.readUInt16BE(2 * i) }))
      .toSorted((one, other) => one.rank - other.rank)
      .slice(0, threshold)
      .map(({ share }) => share);
  }
}

/** The binomial coefficient; exact for up to 32 items. */
function countSubsets(items: number, size: number): number {
  let count = 1;
  for (let i = 1; i <= size; i++) count = (count * (items - size + i)) / i;
  return count;
}

function listParties(shares: readonly SignatureShare[]): number[] {
  return ascending(shares.map(({ index }) => index));
}
