/**
 * @module Resharing of RSA shares over the integers, and refresh of reshared keys. Commitments are powers of v and are
 * squared before use, as in `refresh.ts`, so the next verification base is v².
 */
import { HsmError } from "../../base/errors.js";
import type { JointPlan } from "../joint.js";
import { allParties } from "../joint-plan.js";
import { bytesToNumber, numberToBytes } from "../math/bytes.js";
import { lengthOf } from "../math/engines.js";
import { areNonDegenerate, inverse } from "../math/inverse.js";
import { Exponentiator, productOfPowers } from "../math/modexp.js";
import { randomPolynomial } from "../math/polynomial.js";
import type { Contribution } from "../scheme.js";
import type { GroupKey, RandomSource } from "../types.js";
import { verificationKey } from "./group-key.js";
import { KeyShare, parseKeyShare, serializeKeyShare } from "./key-share.js";
import { contributionOf, powerAt, squaresOf } from "./refresh.js";
import type { Step } from "./reshared.js";
import { secretLength } from "./sharing.js";

/** The arithmetic of one plan. Lists are in the order of its dealers, and commitments must be in range. */
export interface RsaDealing {
  contribute(share: KeyShare, random: RandomSource): Contribution;
  /** @throws HsmError `ERR_INVALID_MESSAGE` if a party would have no share */
  next(commitments: readonly (readonly Uint8Array[])[]): GroupKey;
  isSubShare(
    dealer: number,
    party: number,
    commitments: readonly Uint8Array[],
    subShare: Uint8Array,
  ): boolean;
  /** `old`: the party's share in a refresh, and otherwise empty. */
  add(party: number, subShares: readonly Uint8Array[], old: Uint8Array): Uint8Array;
}

export function resharingOf(base: GroupKey, plan: JointPlan, step: Step): RsaDealing {
  const { verificationRoot: _, ...kept } = base;
  const { modulus, verificationBase: root } = base;
  const { threshold, parties, dealers } = plan;
  const isRefresh = plan.purpose === "refresh";
  const verificationBase = root ** 2n % modulus;
  const shape = {
    ...kept,
    threshold,
    parties,
    verificationBase,
    verificationKeys: [],
    reshared: step.next,
  };
  const length = lengthOf(step.subShare);
  const factorOf = (dealer: number): bigint => step.factors[dealers.indexOf(dealer)] ?? 0n;
  /** Comes from the base record, so a dealer cannot change the key. */
  const constantOf = (dealer: number): bigint => {
    const key = verificationKey(base, dealer);
    const factor = 2n * factorOf(dealer);
    return productOfPowers(
      [factor < 0n ? [inverse(key, modulus) ?? 0n, -factor] : [key, factor]],
      modulus,
    );
  };
  const product = (all: readonly bigint[]): bigint =>
    all.reduce((total, one) => (total * one) % modulus, 1n);
  let exponentiator: Exponentiator | undefined;
  return {
    contribute(share, random) {
      const constant = factorOf(share.index) * share.secret;
      const polynomial = randomPolynomial(constant, threshold, step.coefficient, random);
      return contributionOf(base, root, polynomial, length);
    },
    next(commitments) {
      const all = commitments.map((one) => squaresOf(shape, one));
      const sums = (all[0] ?? []).map((_one, t) => product(all.map((one) => one[t] ?? 0n)));
      const constant = product(dealers.map(constantOf));
      const verificationKeys = allParties(plan).map((party) => {
        const old = isRefresh ? verificationKey(base, party) ** 2n : 1n;
        const key = product([old, constant, powerAt(sums, party, modulus)]);
        if (areNonDegenerate([key], modulus)) return key;
        throw new HsmError("ERR_INVALID_MESSAGE", `party ${party} would have no share`);
      });
      return Object.freeze({ ...shape, verificationKeys: Object.freeze(verificationKeys) });
    },
    isSubShare(dealer, party, commitments, subShare) {
      const number = subShare.length === length ? bytesToNumber(subShare) : 0n;
      if (number === 0n || number >= step.subShare) return false;
      exponentiator ??= new Exponentiator(modulus);
      const own = exponentiator.setExponent(number).power(verificationBase);
      exponentiator.erase();
      return (
        own ===
        product([constantOf(dealer), powerAt(squaresOf(shape, commitments), party, modulus)])
      );
    },
    add(party, subShares, old) {
      const before = isRefresh ? parseKeyShare(old, base) : undefined;
      const sum = subShares.reduce((all, one) => all + bytesToNumber(one), before?.secret ?? 0n);
      before?.erase();
      const share = new KeyShare(party, numberToBytes(sum, secretLength(shape)));
      const bytes = serializeKeyShare(share, shape);
      share.erase();
      return bytes;
    },
  };
}
