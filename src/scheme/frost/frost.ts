/**
 * @module FROST (RFC 9591) behind the `Scheme` interface: k of n parties produce an ordinary Ed25519 signature
 * (RFC 8032). A share is bound to its request and carries everything needed to verify it, so there are no
 * share proofs.
 */
import { createPublicKey, randomBytes, verify, type KeyObject } from "node:crypto";
import { HsmError, InvalidSignatureShareError } from "../../errors.js";
import { holdSecret, joinSecrets } from "../../native/secrets.js";
import { isLogarithm } from "../elliptic/group.js";
import { isValidThreshold } from "../../util/threshold.js";
import { bytesToNumber, concatBytes, randomBelow } from "../math/bytes.js";
import { elementLength, groupOrder, sumsToIdentity } from "./edwards.js";
import { invalidShares, type FrostShare } from "./judge.js";
import { addSubShares, contributeFrost, isFrostSubShare, refreshedPoints } from "./refresh.js";
import {
  numberOf,
  scalarOf,
  signersOf,
  weight,
  nonceCommitmentLength,
  type FrostGroup,
} from "./attempt.js";
import { nativeEdwards, type SignedMessages } from "./native.js";
import { FrostSigner } from "./signer.js";
import { evaluate, interpolation, randomPolynomial } from "../math/polynomial.js";
import type {
  Attempt,
  Dealt,
  Judgement,
  PublicRecord,
  Scheme,
  SchemeName,
  Signer,
  SigningInput,
  ThresholdKey,
} from "../scheme.js";
import { loadCurve, availablePoints, type Curve } from "./sodium.js";
import type { RandomSource } from "../types.js";

const name: SchemeName = { algorithm: "ed25519", scheme: "frost" };

export const frost: Scheme = {
  ...name,
  test: { encoding: "eddsa" },
  open: (record) => new FrostKey(record),
  async prepare(_size, onPart) {
    const curve = await loadCurve();
    onPart();
    onPart();
    return (parties, threshold) => dealFrostKey(curve, parties, threshold);
  },
  recover(key, secrets) {
    return frostKeyOf(key).recover(secrets);
  },
  refresh: {
    most: Number.MAX_SAFE_INTEGER,
    contribute: async (key) => contributeFrost(await loadCurve(), frostKeyOf(key).threshold),
    next: (key, commitments) => frostKeyOf(key).refreshed(commitments),
    renew: (key, secret, subShares) => frostKeyOf(key).renew(secret, subShares),
    isPiece: async (key, party, commitments, subShare) =>
      isFrostSubShare(await loadCurve(), frostKeyOf(key), party, commitments, subShare),
  },
  /** `whole`: the private scalar, little-endian. */
  async deal(whole, parties, threshold) {
    return dealFrostKey(await loadCurve(), parties, threshold, { secret: numberOf(whole) });
  },
};

/** @throws HsmError `ERR_UNSUPPORTED_MECHANISM` */
function frostKeyOf(key: ThresholdKey): FrostKey {
  if (key instanceof FrostKey) return key;
  throw new HsmError("ERR_UNSUPPORTED_MECHANISM", "expected an ed25519 key");
}

/** Set by tests, and when a key is imported or redealt. */
interface DealingOptions {
  readonly random?: RandomSource;
  readonly secret?: bigint;
}

/** Run this in a short-lived process: `bigint` is neither constant-time nor erasable. */
export function dealFrostKey(
  curve: Curve,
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
  const points = shares.map((share) => curve.multiplyBase(share));
  return {
    record: { ...name, threshold, parties, numbers: { public: concatBytes(points) } },
    secretOf(party) {
      const share = shares[party];
      if (share === undefined || party === 0) throw new RangeError(`no party ${party}`);
      return joinSecrets([magic, Uint8Array.of(party), share]);
    },
  };
}

export class FrostKey implements ThresholdKey {
  readonly algorithm: string = name.algorithm;
  readonly scheme: string = name.scheme;
  readonly record: PublicRecord;
  readonly threshold: number;
  readonly parties: number;
  readonly mixesAttempts: boolean = false;
  readonly anyQuorum: boolean = false;
  readonly needsRound: boolean = true;
  readonly price: ThresholdKey["price"];
  readonly #group: FrostGroup;
  #keyObject: KeyObject | undefined;

  /** @throws HsmError `ERR_INVALID_MESSAGE` for an invalid record */
  constructor(record: PublicRecord) {
    const { threshold, parties, numbers } = record;
    const bytes = numbers["public"];
    const isWellFormed =
      isValidThreshold(threshold, parties) &&
      bytes instanceof Uint8Array &&
      bytes.length === (parties + 1) * elementLength;
    if (!isWellFormed)
      throw new HsmError("ERR_INVALID_MESSAGE", "ed25519 key: numbers out of range");
    const points = Array.from({ length: parties + 1 }, (_, i) =>
      bytes.subarray(i * elementLength, (i + 1) * elementLength),
    );
    const [publicKey = bytes, ...verificationKeys] = points;
    this.record = record;
    this.threshold = threshold;
    this.parties = parties;
    this.#group = { publicKey, verificationKeys, threshold, parties };
    // Each other party's commitment costs one multiplication.
    const share = threshold / 100;
    this.price = { share, proven: share };
  }

  get point(): Uint8Array {
    return this.#group.publicKey;
  }

  /** Whether the Y_i and the public key lie on one polynomial of degree below k (compare `verifyGroupKey`). */
  isSound(): boolean {
    const { publicKey, verificationKeys } = this.#group;
    const points = [publicKey, ...verificationKeys];
    if (!points.every((point) => availablePoints().isGenerator(point))) return false;
    const quorum = Array.from({ length: this.threshold }, (_, i) => i + 1);
    return points.every((point, at) => {
      if (quorum.includes(at)) return true;
      const { denominator, coefficients } = interpolation(quorum, at);
      const others = coefficients.map((one, i) => [-one, points[i + 1] ?? publicKey] as const);
      return sumsToIdentity([[denominator, point], ...others]);
    });
  }

  /** Pure Ed25519: the message is not prehashed. */
  encode({ encoding, hash, data, salt }: SigningInput): Uint8Array {
    if (encoding === "eddsa" && hash === undefined && salt === undefined) return data;
    const text = `expected eddsa without a hash, got ${encoding} ${hash ?? ""}`.trim();
    throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
  }

  /** Every message has a signature. */
  requireSignable(): void {}

  verify(message: Uint8Array, signature: Uint8Array): boolean {
    this.#keyObject ??= createPublicKey({
      key: { kty: "OKP", crv: "Ed25519", x: Buffer.from(this.point).toString("base64url") },
      format: "jwk",
    });
    return verify(null, message, this.#keyObject, signature);
  }

  parseShare(index: number, bytes: Uint8Array, { parties }: Attempt): FrostShare {
    const signers = signersOf(this.#group, parties);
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

  wordsOf({ words }: FrostShare): readonly Uint8Array[] {
    return words;
  }

  combineAll(
    messages: readonly Uint8Array[],
    shares: readonly (readonly FrostShare[])[],
  ): (Uint8Array | undefined)[] {
    const batch = this.#unverified(messages, shares);
    return this.#validOnes(batch, messages.length > 1 && nativeEdwards()?.areAllValid(batch));
  }

  async combineInBackground(
    messages: readonly Uint8Array[],
    shares: readonly (readonly FrostShare[])[],
  ): Promise<(Uint8Array | undefined)[]> {
    const batch = this.#unverified(messages, shares);
    return this.#validOnes(batch, await nativeEdwards()?.areAllValidInBackground(batch));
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
    const culprits = invalidShares(this.#group, message, distinct).map(({ index }) => index);
    const views = new Set(distinct.map(({ words }) => Buffer.concat(words).toString("base64url")));
    const suspects = culprits.length === 0 && views.size > 1 ? indices : [];
    if (culprits.length + suspects.length === 0) return undefined;
    return { signature: undefined, quorum: [], culprits, suspects };
  }

  async signer(secret: Uint8Array): Promise<Signer> {
    const curve = await loadCurve();
    const { party, scalar } = this.#parseSecret(curve, secret);
    if (isLogarithm(curve, scalar, this.#group.verificationKeys[party - 1])) {
      return new FrostSigner(curve, this.#group, party, holdSecret(scalar));
    }
    throw new HsmError("ERR_INVALID_KEY_SHARE", "key share: does not belong to this key");
  }

  async isShareOf(party: number, secret: Uint8Array): Promise<boolean> {
    const curve = await loadCurve();
    const own = this.#parseSecret(curve, secret);
    return (
      own.party === party && isLogarithm(curve, own.scalar, this.#group.verificationKeys[party - 1])
    );
  }

  /**
   * Reconstructs the private scalar from k shares. Run it in a short-lived process.
   * @throws HsmError `ERR_INVALID_KEY_SHARE`
   */
  async recover(secrets: readonly Uint8Array[]): Promise<Uint8Array> {
    const curve = await loadCurve();
    const shares = secrets.map((secret) => this.#parseSecret(curve, secret));
    const quorum = shares.map(({ party }) => party);
    const isQuorum = quorum.length === this.threshold && new Set(quorum).size === quorum.length;
    const sum = shares.reduce(
      (all, { party, scalar }) => all + (isQuorum ? weight(quorum, party) : 0n) * numberOf(scalar),
      0n,
    );
    const whole = scalarOf(sum % groupOrder);
    if (isQuorum && Buffer.from(curve.multiplyBase(whole)).equals(this.point)) return whole;
    throw new HsmError("ERR_INVALID_KEY_SHARE", "the shares do not reconstruct the key");
  }

  /** The same key with Y_i' = Y_i + Σ g_j(i)·B. @throws HsmError `ERR_INVALID_MESSAGE` */
  refreshed(commitments: readonly (readonly Uint8Array[])[]): PublicRecord {
    const { publicKey, verificationKeys } = this.#group;
    const points = refreshedPoints(verificationKeys, this.threshold, commitments);
    return { ...this.record, numbers: { public: concatBytes([publicKey, ...points]) } };
  }

  /**
   * A party's key share plus its sub-shares.
   * @throws HsmError `ERR_INVALID_KEY_SHARE`
   */
  async renew(secret: Uint8Array, subShares: readonly Uint8Array[]): Promise<Uint8Array> {
    const curve = await loadCurve();
    const { party, scalar } = this.#parseSecret(curve, secret);
    const renewed = addSubShares(curve, joinSecrets([scalar]), subShares);
    try {
      return joinSecrets([magic, Uint8Array.of(party), renewed]);
    } finally {
      renewed.fill(0);
    }
  }

  /** R ‖ Σ z_i for each message. It is empty unless every requested party has sent a share. */
  #unverified(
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

  /** If the batch did not pass as a whole, OpenSSL decides on each signature. */
  #validOnes(
    { messages, signatures }: SignedMessages,
    areAllValid: boolean | undefined,
  ): (Uint8Array | undefined)[] {
    return messages.map((message, i) => {
      const signature = signatures[i] ?? new Uint8Array();
      return areAllValid === true || this.verify(message, signature) ? signature : undefined;
    });
  }

  /** The scalar is a view of `secret`. @throws HsmError `ERR_INVALID_KEY_SHARE` */
  #parseSecret(curve: Curve, secret: Uint8Array): { party: number; scalar: Uint8Array } {
    const start = secret.subarray(0, magic.length);
    const party = secret[magic.length] ?? 0;
    const scalar = secret.subarray(magic.length + 1);
    const isWellFormed =
      Buffer.from(magic).equals(start) &&
      party >= 1 &&
      party <= this.parties &&
      scalar.length === elementLength;
    if (isWellFormed && curve.isReduced(scalar)) return { party, scalar };
    throw new HsmError("ERR_INVALID_KEY_SHARE", "key share: out of range");
  }
}

/** "THKF" and the version; then the party in one byte, and x_i in 32, little-endian. */
export const magic: Uint8Array = Uint8Array.of(0x54, 0x48, 0x4b, 0x46, 1);
