/**
 * @module FROST (RFC 9591) behind the `Scheme` interface: k of n parties produce an ordinary Ed25519 signature
 * (RFC 8032). A share is bound to its request and carries everything needed to verify it, so there are no
 * share proofs.
 */
import { createPublicKey, randomBytes, verify, type KeyObject } from "node:crypto";
import { InvalidSignatureShareError } from "../../base/errors.js";
import { joinSecrets } from "../../base/native/secrets.js";
import { isValidThreshold } from "../../base/util/threshold.js";
import { bytesToNumber, concatBytes, randomBelow } from "../math/bytes.js";
import { recoverScalar } from "../elliptic/recover.js";
import { elementLength, groupOrder } from "./edwards.js";
import { invalidShares } from "./judge.js";
import {
  numberOf,
  scalarOf,
  signersOf,
  nonceCommitmentLength,
  type FrostShare,
} from "./attempt.js";
import { nativeEdwards, type SignedMessages } from "./native.js";
import { evaluate, randomPolynomial } from "../math/polynomial.js";
import type { Attempt, Dealt, Judgement, Scheme, ThresholdKey } from "../scheme.js";
import { edwardsGroup } from "./arithmetic.js";
import type { RandomSource } from "../types.js";
import { name, magic, frostParty, frostKeyOf, FrostPartyKey } from "./party.js";

export const frost: Scheme = {
  ...frostParty,
  open: (record) => new FrostKey(record),
  prepare(_size, onPart) {
    onPart();
    onPart();
    return Promise.resolve(dealFrostKey);
  },
  recover(key, secrets) {
    const own = frostKeyOf(key);
    const shares = secrets.map((secret) => own.parseSecret(secret));
    return recoverScalar(
      edwardsGroup,
      own.point,
      new Map(shares.map(({ party, scalar }) => [party, scalar])),
    );
  },
  recoverFromBackups: (key, backups) => recoverScalar(edwardsGroup, frostKeyOf(key).point, backups),
  /** `whole`: the private scalar, little-endian. */
  deal: (whole, parties, threshold) =>
    dealFrostKey(parties, threshold, { secret: numberOf(whole) }),
};

/** Set by tests, and when a key is imported or redealt. */
interface DealingOptions {
  readonly random?: RandomSource;
  readonly secret?: bigint;
}

/** Run this in a short-lived process: `bigint` is neither constant-time nor erasable. */
export function dealFrostKey(
  parties: number,
  threshold: number,
  { random = randomBytes, secret = 1n + randomBelow(groupOrder - 1n, random) }: DealingOptions = {},
): Dealt {
  if (!isValidThreshold(threshold, parties)) {
    throw new RangeError(`expected a majority of the parties, got ${threshold} of ${parties}`);
  }
  const polynomial = randomPolynomial(secret, threshold, groupOrder, random);
  const shares = Array.from({ length: parties + 1 }, (_, i) =>
    scalarOf(evaluate(polynomial, i, groupOrder)),
  );
  // Party 0 would be the secret itself: its point is the public key.
  const points = shares.map((share) => edwardsGroup.secrets().multiplyBase(share));
  return {
    record: { ...name, threshold, parties, numbers: { public: concatBytes(points) } },
    secretOf(party) {
      const share = shares[party];
      if (share === undefined || party === 0) throw new RangeError(`no party ${party}`);
      return joinSecrets([magic, Uint8Array.of(party), share]);
    },
  };
}

export class FrostKey extends FrostPartyKey implements ThresholdKey {
  #keyObject: KeyObject | undefined;

  verify(message: Uint8Array, signature: Uint8Array): boolean {
    this.#keyObject ??= createPublicKey({
      key: { kty: "OKP", crv: "Ed25519", x: Buffer.from(this.point).toString("base64url") },
      format: "jwk",
    });
    return verify(null, message, this.#keyObject, signature);
  }

  parseShare(index: number, bytes: Uint8Array, { parties }: Attempt): FrostShare {
    const signers = signersOf(this.group, parties);
    const part = (at: number, length: number): Uint8Array => bytes.subarray(at, at + length);
    const words = signers.map((_, i) =>
      part(2 * elementLength + i * nonceCommitmentLength, nonceCommitmentLength),
    );
    const response = bytesToNumber(part(elementLength, elementLength).toReversed());
    const isInRange =
      signers.includes(index) &&
      bytes.length === 2 * elementLength + signers.length * nonceCommitmentLength &&
      response < groupOrder;
    if (!isInRange) {
      throw new InvalidSignatureShareError(
        [index],
        `signature share of party ${index} is malformed`,
      );
    }
    const commitment = part(0, elementLength);
    return { index, commitment, response, signers, words };
  }

  combineAll(
    messages: readonly Uint8Array[],
    shares: readonly (readonly FrostShare[])[],
  ): (Uint8Array | undefined)[] {
    const batch = this.#sumShares(messages, shares);
    return this.#keepValid(batch, messages.length > 1 && nativeEdwards()?.areAllValid(batch));
  }

  async combineInBackground(
    messages: readonly Uint8Array[],
    shares: readonly (readonly FrostShare[])[],
  ): Promise<(Uint8Array | undefined)[]> {
    const batch = this.#sumShares(messages, shares);
    return this.#keepValid(batch, await nativeEdwards()?.areAllValidInBackground(batch));
  }

  /**
   * A party that sent different commitments to different peers shows up here as conflicting views. Its signed
   * round messages then prove the equivocation.
   */
  judge(message: Uint8Array, shares: readonly FrostShare[]): Judgement | undefined {
    const first = new Map(shares.toReversed().map((share) => [share.index, share]));
    const distinct = [...first.values()].toSorted((one, other) => one.index - other.index);
    const indices = distinct.map(({ index }) => index);
    const [signature] = this.combineAll([message], [distinct]);
    if (signature !== undefined) return { signature, quorum: indices, culprits: [], suspects: [] };
    const culprits = invalidShares(this.group, message, distinct).map(({ index }) => index);
    const views = new Set(distinct.map(({ words }) => Buffer.concat(words).toString("base64url")));
    const suspects = culprits.length === 0 && views.size > 1 ? indices : [];
    if (culprits.length + suspects.length === 0) return undefined;
    return { signature: undefined, quorum: [], culprits, suspects };
  }

  /** R ‖ Σ z_i for each message. It is empty unless every requested party has sent a share. */
  #sumShares(
    messages: readonly Uint8Array[],
    shares: readonly (readonly FrostShare[])[],
  ): SignedMessages {
    const signatures = messages.map((_, input) => {
      const some = shares[input] ?? [];
      const [first] = some;
      if (first === undefined || some.length !== first.signers.length) return new Uint8Array();
      const sum = some.reduce((total, { response }) => total + response, 0n) % groupOrder;
      return concatBytes([first.commitment, scalarOf(sum)]);
    });
    return { publicKey: this.point, messages, signatures };
  }

  /** Keeps the valid signatures. If the batch did not pass as a whole, OpenSSL decides on each signature. */
  #keepValid(
    { messages, signatures }: SignedMessages,
    areAllValid: boolean | undefined,
  ): (Uint8Array | undefined)[] {
    return messages.map((message, i) => {
      const signature = signatures[i] ?? new Uint8Array();
      return areAllValid === true || this.verify(message, signature) ? signature : undefined;
    });
  }
}
