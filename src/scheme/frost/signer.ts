/**
 * @module A FROST signer (RFC 9591, sections 5.1 and 5.2). It commits to two random nonces per input and signs
 * with them once. Three shares from one nonce pair would reveal the key share, so the stored nonces are zeroed
 * before signing starts and cannot be regenerated.
 */
import { HsmError, RoundError } from "../../errors.js";
import { hedgedRandom } from "../../util/hedged-random.js";
import { concatBytes } from "../math/bytes.js";
import { elementLength, groupOrder } from "./edwards.js";
import {
  bindingFactors,
  bindingOf,
  challenge,
  hash,
  hidingOf,
  scalarOf,
  shareBytes,
  signersOf,
  weight,
  nonceCommitmentLength,
  type FrostGroup,
} from "./attempt.js";
import type { Attempt, Round, RoundOpening, Signer } from "../scheme.js";
import type { Curve } from "./sodium.js";
import type { RandomSource } from "../types.js";

/** d ‖ e ‖ their commitments. */
const secretLength = 2 * elementLength + nonceCommitmentLength;

/** The neutral element: y = 1. */
const neutral = Buffer.alloc(elementLength);
neutral[0] = 1;

export class FrostSigner implements Signer {
  readonly #curve: Curve;
  readonly #group: FrostGroup;
  readonly #party: number;
  /** x_i */
  readonly #secret: Uint8Array;
  readonly #random: RandomSource | undefined;

  /** Takes over `secret`, and overwrites it in `erase`. `random` is for test vectors. */
  constructor(
    curve: Curve,
    group: FrostGroup,
    party: number,
    secret: Uint8Array,
    random?: RandomSource,
  ) {
    this.#curve = curve;
    this.#group = group;
    this.#party = party;
    this.#secret = secret;
    this.#random = random;
  }

  open(messages: readonly Uint8Array[], attempt: Attempt): RoundOpening[] {
    this.#signersOf(attempt);
    const storage = new Uint8Array(new SharedArrayBuffer(messages.length * secretLength));
    return messages.map((message, i) => {
      const secret = storage.subarray(i * secretLength, (i + 1) * secretLength);
      // Section 4.1 asks for 32 fresh random bytes. These also differ between the copies of a memory snapshot.
      const random = this.#random ?? hedgedRandom(Buffer.from(attempt.request), message);
      const nonces = [0, elementLength].map((at) => secret.subarray(at, at + elementLength));
      for (const nonce of nonces) this.#drawNonce(nonce, random);
      const word = concatBytes(nonces.map((nonce) => this.#curve.multiplyBase(nonce)));
      secret.set(word, 2 * elementLength);
      return { word, secret };
    });
  }

  /**
   * @throws RoundError if the nonces were already used or a commitment is invalid; HsmError
   * `ERR_INVALID_KEY_SHARE` if the key share is corrupted
   */
  sign(messages: readonly Uint8Array[], attempt: Attempt, rounds: readonly Round[]): Uint8Array[] {
    const taken = rounds.map(({ secret }) => takeNonces(secret));
    try {
      const signers = this.#signersOf(attempt);
      const shares = messages.map((message, i) => {
        const [own, words] = [taken[i], rounds[i]?.words];
        if (own === undefined || words === undefined) throw noncesUnavailable();
        return this.#share(message, signers, own, words);
      });
      // Check last, to cover the value that was used. Shares made with a flipped bit would leak that bit.
      if (isSecretOf(this.#curve, this.#group, this.#party, this.#secret)) return shares;
      throw new HsmError(
        "ERR_INVALID_KEY_SHARE",
        "this node's key share no longer matches the key's public record",
      );
    } finally {
      for (const own of taken) own.fill(0);
    }
  }

  erase(): void {
    this.#secret.fill(0);
  }

  #signersOf({ parties }: Attempt): readonly number[] {
    const signers = signersOf(this.#group, parties);
    if (signers.includes(this.#party)) return signers;
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `party ${this.#party} is not among the requested signers`,
    );
  }

  /** Section 4.1: hashing in the key share protects against a weak random generator. */
  #drawNonce(into: Uint8Array, source: RandomSource): void {
    const random = source(elementLength);
    const digest = hash("nonce", random, this.#secret);
    const nonce = this.#curve.reduce(digest);
    into.set(nonce);
    for (const used of [random, digest, nonce]) used.fill(0);
  }

  /** z_i = d + ρ_i·e + λ_i·c·x_i. The signer computes R and c itself, from the parties' commitments. */
  #share(
    message: Uint8Array,
    signers: readonly number[],
    own: Uint8Array,
    words: readonly Uint8Array[],
  ): Uint8Array {
    const [hiding, binding, word] = [
      own.subarray(0, elementLength),
      own.subarray(elementLength, 2 * elementLength),
      own.subarray(2 * elementLength),
    ];
    const at = signers.indexOf(this.#party);
    if (words.length !== signers.length || !Buffer.from(word).equals(words[at] ?? neutral)) {
      throw new HsmError(
        "ERR_INTERNAL",
        "the round's commitments do not match the signers or this node's own commitment",
      );
    }
    const factors = bindingFactors(this.#group, message, signers, words);
    const curve = this.#curve;
    const nonce = curve.multiplyAdd(scalarOf(factors[at] ?? 0n), binding, hiding);
    try {
      const commitment = words.reduce(
        (sum, one, i) =>
          i === at ? sum : curve.add(sum, this.#part(one, factors[i] ?? 0n, signers[i] ?? 0)),
        curve.multiplyBase(nonce),
      );
      if (neutral.equals(commitment))
        throw new RoundError([], "the nonce commitments sum to the identity element");
      const factor = challenge(this.#group, commitment, message) * weight(signers, this.#party);
      const response = curve.multiplyAdd(scalarOf(factor % groupOrder), this.#secret, nonce);
      return shareBytes(commitment, response, words);
    } finally {
      nonce.fill(0);
    }
  }

  /**
   * D_j + ρ_j·E_j of another party.
   * @throws RoundError for an invalid commitment
   */
  #part(word: Uint8Array, factor: bigint, party: number): Uint8Array {
    const hiding = hidingOf(word);
    const isWellFormed = word.length === nonceCommitmentLength && this.#curve.isGenerator(hiding);
    const rest = isWellFormed ? this.#curve.multiply(scalarOf(factor), bindingOf(word)) : undefined;
    if (rest !== undefined) return this.#curve.add(hiding, rest);
    throw new RoundError([party], `party ${party} sent an invalid commitment`);
  }
}

/** Whether x_i·B = Y_i. */
export function isSecretOf(
  curve: Curve,
  { verificationKeys }: Pick<FrostGroup, "verificationKeys">,
  party: number,
  secret: Uint8Array,
): boolean {
  const expected = verificationKeys[party - 1] ?? new Uint8Array();
  // libsodium refuses to multiply by 0.
  const isValidScalar = secret.some((byte) => byte !== 0) && isReduced(curve, secret);
  return isValidScalar && Buffer.from(curve.multiplyBase(secret)).equals(expected);
}

/**
 * An unreduced scalar (plus L, or with the top bit set) can match its public point and still give invalid
 * shares.
 */
export function isReduced(curve: Curve, scalar: Uint8Array): boolean {
  if (scalar.length !== elementLength) return false;
  const long = new Uint8Array(2 * elementLength);
  long.set(scalar);
  const rest = curve.reduce(long);
  long.fill(0);
  // Not by `Buffer.from`, which would copy the secret into Node's shared pool.
  const difference = rest.reduce((bits, byte, i) => bits | (byte ^ (scalar[i] ?? 0)), 0);
  rest.fill(0);
  return difference === 0;
}

/**
 * Copies the nonces and zeroes the original.
 * @throws RoundError if they were already taken
 */
function takeNonces(secret: Uint8Array): Uint8Array {
  const own = Uint8Array.from(secret);
  secret.fill(0);
  if (own.length !== secretLength || own.every((byte) => byte === 0)) throw noncesUnavailable();
  return own;
}

function noncesUnavailable(): RoundError {
  return new RoundError(
    [],
    "the nonces for this request are no longer available: send a new request",
  );
}
