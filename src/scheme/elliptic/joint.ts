/** @module Joint dealings on an elliptic curve: each dealer shares its constant with Feldman's commitments. */
import { HsmError } from "../../base/errors.js";
import { joinSecrets } from "../../base/native/secrets.js";
import { hedgedRandom } from "../../base/native/hedged-random.js";
import type {
  JointContribution,
  JointPlan,
  JointScheme,
  JointValues,
  WrongSenders,
} from "../joint.js";
import {
  allParties,
  contributionBinding,
  erasedContribution,
  invalidCommitments,
  planFault,
  requireReceiver,
  requireShare,
  shareBinding,
} from "../joint-plan.js";
import { concatBytes } from "../math/bytes.js";
import type { Contribution, PublicRecord, PartyScheme, PartyKey } from "../scheme.js";
import {
  type EllipticGroup,
  isLogarithm,
  randomScalar,
  weightAtZero,
  weightedSum,
} from "./group.js";
import { isLogarithmProof, proveLogarithm } from "./schnorr.js";

type Commitments = readonly Uint8Array[];
/** Commitments to all coefficients from the constant term on. Undefined is the neutral element. */
type CommittedPolynomial = readonly (Uint8Array | undefined)[];

/**
 * A scheme whose record is `public key ‖ verification keys ‖ commitments to subset keys`, and whose share is
 * `magic ‖ party ‖ scalar ‖ subset keys`.
 */
interface EllipticScheme {
  readonly scheme: PartyScheme;
  readonly group: EllipticGroup;
  readonly magic: Uint8Array;
  readonly subsetKeys: JointSubsetKeys;
  fault?(plan: JointPlan): string | undefined;
}

export interface JointSubsetKeys extends Pick<JointScheme, "lead" | "isLead"> {
  /** All leaders' commitments, in the record's order. */
  recorded(plan: JointPlan, led: ReadonlyMap<number, Commitments>): Uint8Array[];
  isPiece(
    plan: JointPlan,
    leader: number,
    party: number,
    commitments: Commitments,
    piece: Uint8Array,
  ): boolean;
  /** A party's subset keys in its share's order, as views of the valid pieces. */
  received(plan: JointPlan, party: number, pieces: ReadonlyMap<number, Uint8Array>): Uint8Array[];
}

const empty = new Uint8Array();

export class EllipticJoint implements JointScheme {
  readonly canGenerate: boolean = true;
  readonly #of: EllipticScheme;
  readonly #group: EllipticGroup;

  constructor(of: EllipticScheme) {
    this.#of = of;
    this.#group = of.group;
  }

  fault(plan: JointPlan): string | undefined {
    return planFault(plan, plan.base && this.#degreeOf(plan.base) + 1) ?? this.#of.fault?.(plan);
  }

  lead(plan: JointPlan, party: number): Contribution {
    return this.#of.subsetKeys.lead(plan, party);
  }

  isLead(plan: JointPlan, party: number, commitments: Commitments): boolean {
    return this.#of.subsetKeys.isLead(plan, party, commitments);
  }

  async contribute(
    plan: JointPlan,
    dealer: number,
    share?: Uint8Array,
  ): Promise<JointContribution> {
    const group = this.#group;
    const { base } = plan;
    const secrets = group.secrets();
    const random = hedgedRandom(contributionBinding(plan, dealer, [], empty));
    const draw = (): Uint8Array => randomScalar(secrets, random);
    const own =
      base === undefined ? draw() : this.backupOf(base, await requireShare(base, dealer, share));
    const constant = weightedSum(group, secrets, [[this.#factorOf(plan, dealer), own]]);
    const polynomial = [constant, ...Array.from({ length: this.#degreeOf(plan) }, draw)];
    const commitments = polynomial
      .slice(base === undefined ? 0 : 1)
      .map((one) => secrets.multiplyBase(one));
    let isErased = false;
    return {
      commitments,
      pieceOf: (party) => {
        if (isErased) throw erasedContribution();
        requireReceiver(plan, party);
        return weightedSum(group, secrets, termsAt(polynomial, party));
      },
      prove(context) {
        if (isErased) throw erasedContribution();
        const binding = contributionBinding(plan, dealer, commitments, context);
        return proveLogarithm(group, secrets, own, binding);
      },
      erase() {
        isErased = true;
        for (const secret of [own, ...polynomial]) secret.fill(0);
      },
    };
  }

  isContribution(
    plan: JointPlan,
    dealer: number,
    { commitments, proof }: { readonly commitments: Commitments; readonly proof: Uint8Array },
    context: Uint8Array,
  ): boolean {
    if (!plan.dealers.includes(dealer) || !this.#areInRange(plan, commitments)) return false;
    const point = plan.base === undefined ? commitments[0] : this.#readKey(plan.base, dealer);
    const binding = contributionBinding(plan, dealer, commitments, context);
    return isLogarithmProof(this.#group, point, proof, binding);
  }

  next(plan: JointPlan, { dealt, led }: JointValues<Commitments>): PublicRecord {
    const { threshold, parties, base } = plan;
    const polynomials = plan.dealers.map((dealer) => {
      const polynomial = this.#committed(plan, dealer, dealt.get(dealer));
      if (polynomial === undefined) throw invalidCommitments(dealer);
      return polynomial;
    });
    const leader = plan.receivers.find((one) => !this.isLead(plan, one, led.get(one) ?? []));
    if (leader !== undefined) throw invalidCommitments(leader);
    const total = Array.from({ length: this.#degreeOf(plan) + 1 }, (_, t) =>
      this.#group.sum(polynomials.map((one) => [1n, one[t]])),
    );
    const old = plan.purpose === "refresh" && base !== undefined ? this.#readPoints(base) : [];
    const points = [0, ...allParties(plan)].map((at) => {
      const point = this.#group.sum([[1n, old[at]], ...termsAt(total, at)]);
      if (point !== undefined) return point;
      // The last dealer has seen the others' commitments, and could choose its own to cancel them.
      const text = at === 0 ? "the private key would be 0" : `party ${at} would have no share`;
      throw new HsmError("ERR_INVALID_MESSAGE", text);
    });
    const { algorithm, scheme } = this.#of.scheme;
    const bytes = concatBytes([...points, ...this.#of.subsetKeys.recorded(plan, led)]);
    return { algorithm, scheme, threshold, parties, numbers: { public: bytes } };
  }

  async combine(
    plan: JointPlan,
    party: number,
    commitments: JointValues<Commitments>,
    pieces: JointValues<Uint8Array>,
    share?: Uint8Array,
  ): Promise<Uint8Array | WrongSenders> {
    requireReceiver(plan, party);
    const { group, magic, subsetKeys } = this.#of;
    const secrets = group.secrets();
    const subShareOf = (dealer: number): Uint8Array => pieces.dealt.get(dealer) ?? empty;
    const dealers = plan.dealers.filter((dealer) => {
      const polynomial = this.#committed(plan, dealer, commitments.dealt.get(dealer));
      if (polynomial === undefined) return true;
      return !isLogarithm(secrets, subShareOf(dealer), group.sum(termsAt(polynomial, party)));
    });
    const leaders = plan.receivers.filter((leader) => {
      const piece = pieces.led.get(leader) ?? empty;
      return !subsetKeys.isPiece(plan, leader, party, commitments.led.get(leader) ?? [], piece);
    });
    if (dealers.length + leaders.length > 0) return { dealers, leaders };
    const summands = plan.dealers.map(subShareOf);
    if (plan.purpose === "refresh" && plan.base !== undefined) {
      summands.push(this.#readScalar(await requireShare(plan.base, party, share)));
    }
    const scalar = weightedSum(
      group,
      secrets,
      summands.map((one) => [1n, one]),
    );
    const keys = subsetKeys.received(plan, party, pieces.led);
    const combined = joinSecrets([magic, Uint8Array.of(party), scalar, ...keys]);
    scalar.fill(0);
    return combined;
  }

  async proveShare(key: PartyKey, share: Uint8Array, context: Uint8Array): Promise<Uint8Array> {
    const secrets = this.#group.secrets();
    const party = share[this.#of.magic.length] ?? 0;
    const scalar = this.#readScalar(await requireShare(key, party, share));
    return proveLogarithm(this.#group, secrets, scalar, shareBinding(key, party, context));
  }

  isShareProof(key: PartyKey, party: number, proof: Uint8Array, context: Uint8Array): boolean {
    const binding = shareBinding(key, party, context);
    return isLogarithmProof(this.#group, this.#readKey(key, party), proof, binding);
  }

  backupOf(_key: PartyKey, share: Uint8Array): Uint8Array {
    return joinSecrets([this.#readScalar(share)]);
  }

  isBackupOf(key: PartyKey, party: number, backup: Uint8Array): boolean {
    const point = this.#readKey(key, party);
    return point !== undefined && isLogarithm(this.#group.secrets(), backup, point);
  }

  #degreeOf({ threshold }: Pick<JointPlan, "threshold">): number {
    return this.#of.scheme.maxStolen?.(threshold) ?? threshold - 1;
  }

  #areInRange(plan: JointPlan, commitments: Commitments): boolean {
    const count = this.#degreeOf(plan) + (plan.base === undefined ? 1 : 0);
    return commitments.length === count && commitments.every((one) => this.#group.isPoint(one));
  }

  /** The constant term comes from the base record, so a dealer cannot change the key. */
  #committed(
    plan: JointPlan,
    dealer: number,
    commitments?: Commitments,
  ): CommittedPolynomial | undefined {
    if (commitments === undefined || !this.#areInRange(plan, commitments)) return undefined;
    if (plan.base === undefined) return commitments;
    const key = this.#readKey(plan.base, dealer);
    return [this.#group.sum([[this.#factorOf(plan, dealer), key]]), ...commitments];
  }

  /** A dealer's constant term is this multiple of the secret that it proves. */
  #factorOf({ purpose, dealers }: JointPlan, dealer: number): bigint {
    if (purpose === "redeal") return weightAtZero(this.#group.order, dealers, dealer);
    return purpose === "refresh" ? 0n : 1n;
  }

  /** The public key, then each party's verification key. */
  #readPoints(key: PartyKey): Uint8Array[] {
    const bytes = key.record.numbers["public"];
    const { length } = this.#group.base;
    const { algorithm, scheme } = this.#of.scheme;
    if (key.algorithm !== algorithm || key.scheme !== scheme || !(bytes instanceof Uint8Array)) {
      throw new HsmError("ERR_UNSUPPORTED_MECHANISM", `expected a key of type ${this.#group.name}`);
    }
    return [0, ...allParties(key)].map((i) => bytes.subarray(i * length, (i + 1) * length));
  }

  #readKey(key: PartyKey, party: number): Uint8Array | undefined {
    return party === 0 ? undefined : this.#readPoints(key)[party];
  }

  #readScalar(share: Uint8Array): Uint8Array {
    const start = this.#of.magic.length + 1;
    return share.subarray(start, start + this.#group.scalarLength);
  }
}

/** The summands of a polynomial's value. */
function termsAt<T>(coefficients: readonly T[], at: number): (readonly [bigint, T])[] {
  return coefficients.map((one, t) => [BigInt(at) ** BigInt(t), one]);
}
