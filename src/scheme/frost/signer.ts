/**
 * @module A FROST signer (RFC 9591, sections 5.1 and 5.2). It commits to two random nonces per input and signs with them
 * once. A nonce is a hash of a random seed and the key share, so only the seeds are kept between the rounds. Three shares
 * from one nonce pair would reveal the key share, so the seeds are zeroed before signing starts.
 */
import { HsmError, RoundError } from "../../base/errors.js";
import {
  eraseSecret,
  eraseWhenCollected,
  joinSecrets,
  secretBytes,
  type Secret,
} from "../../base/native/secrets.js";
import { hedgedRandom } from "../../base/native/hedged-random.js";
import { isZero } from "../elliptic/group.js";
import { concatBytes, splitBytes } from "../math/bytes.js";
import type { Attempt, Round, RoundOpening, Signer } from "../scheme.js";
import type { RandomSource } from "../types.js";
import { nonceCommitmentLength, signersOf, type FrostGroup } from "./attempt.js";
import { elementLength } from "./edwards.js";
import { invalidCommitment, type FrostRounds } from "./native.js";

const seedsLength = 2 * elementLength;
/** The seeds of d and e, and their commitments. */
const stateLength = seedsLength + nonceCommitmentLength;

export class FrostSigner implements Signer {
  readonly #arithmetic: FrostRounds;
  readonly #group: FrostGroup;
  readonly #party: number;
  /** x_i */
  readonly #secret: Secret;
  readonly #random: RandomSource | undefined;

  /** Takes over `secret`, and overwrites it in `erase`. `random` is for test vectors. */
  constructor(
    arithmetic: FrostRounds,
    group: FrostGroup,
    party: number,
    secret: Secret,
    random?: RandomSource,
  ) {
    this.#arithmetic = arithmetic;
    this.#group = group;
    this.#party = party;
    this.#secret = secret;
    this.#random = random;
    eraseWhenCollected(this, secret);
  }

  open(messages: readonly Uint8Array[], attempt: Attempt): RoundOpening[] {
    this.#requireSigners(attempt);
    // Section 4.1 asks for fresh random bytes. These also differ between the copies of a memory snapshot.
    const random = this.#random ?? hedgedRandom(Buffer.from(attempt.request), ...messages);
    const seeds = random(messages.length * seedsLength);
    try {
      const words = splitBytes(this.#arithmetic.commit(this.#secret, seeds), nonceCommitmentLength);
      const states = new Uint8Array(new SharedArrayBuffer(messages.length * stateLength));
      return words.map((word, i) => {
        const secret = states.subarray(i * stateLength, (i + 1) * stateLength);
        secret.set(seeds.subarray(i * seedsLength, (i + 1) * seedsLength));
        secret.set(word, seedsLength);
        return { word, secret };
      });
    } finally {
      seeds.fill(0);
    }
  }

  /**
   * A share is R ‖ z_i, followed by all parties' commitments, so that it can be verified on its own.
   * @throws RoundError if the nonces were already used or a commitment is invalid; HsmError
   * `ERR_INVALID_KEY_SHARE` if the key share is corrupted
   */
  sign(messages: readonly Uint8Array[], attempt: Attempt, rounds: readonly Round[]): Uint8Array[] {
    const taken = takeStates(rounds);
    const seeds = joinSecrets(taken.map((state) => state.subarray(0, seedsLength)));
    try {
      const areFresh = !splitBytes(seeds, elementLength).some(isZero);
      if (!areFresh || taken.length !== messages.length) throw noncesUnavailable();
      const signers = this.#requireSigners(attempt);
      const commitments = taken.map((state, i) =>
        this.#checkCommitments(rounds[i]?.words ?? [], signers, state.subarray(seedsLength)),
      );
      const request = { group: this.#group, party: this.#party, signers, messages, commitments };
      const answers = splitBytes(
        this.#arithmetic.answer(this.#secret, seeds, request),
        2 * elementLength,
      );
      const shares = concatBytes(answers.flatMap((one, i) => [one, ...(commitments[i] ?? [])]));
      return splitBytes(shares, 2 * elementLength + signers.length * nonceCommitmentLength);
    } finally {
      for (const used of [seeds, ...taken]) used.fill(0);
    }
  }

  erase(): void {
    eraseSecret(this.#secret);
  }

  #requireSigners({ parties }: Attempt): readonly number[] {
    const signers = signersOf(this.#group, parties);
    if (signers.includes(this.#party)) return signers;
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `party ${this.#party} is not among the requested signers`,
    );
  }

  /** One input's commitments, if each has the right length and this party's own is in its place. */
  #checkCommitments(
    words: readonly Uint8Array[],
    signers: readonly number[],
    own: Uint8Array,
  ): readonly Uint8Array[] {
    const listed = words[signers.indexOf(this.#party)] ?? new Uint8Array();
    if (words.length !== signers.length || Buffer.compare(listed, own) !== 0) {
      throw new HsmError(
        "ERR_INTERNAL",
        "the round's commitments do not match the signers or this node's own commitment",
      );
    }
    const party = signers.find((_, i) => words[i]?.length !== nonceCommitmentLength);
    if (party !== undefined) throw invalidCommitment(party);
    return words;
  }
}

/** Copies and zeroes one state after the other. A state that is malformed, used or listed twice gives zeros. */
function takeStates(rounds: readonly Round[]): Uint8Array[] {
  const taken = secretBytes(rounds.length * stateLength);
  for (const [i, { secret }] of rounds.entries()) {
    if (secret.length === stateLength) taken.set(secret, i * stateLength);
    secret.fill(0);
  }
  return splitBytes(taken, stateLength);
}

function noncesUnavailable(): RoundError {
  return new RoundError(
    [],
    "the nonces for this request are no longer available: send a new request",
  );
}
