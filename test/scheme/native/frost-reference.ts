/**
 * @module A FROST signer's arithmetic in both rounds (RFC 9591, sections 5.1 and 5.2), with libsodium's points and `bigint`
 * scalars: the reference for `base/addon/elliptic/frost.c`.
 */
import { withSecret, type Secret } from "../../../src/base/native/secrets.js";
import { isLogarithm, type SecretArithmetic } from "../../../src/scheme/elliptic/group.js";
import { availablePoints, portableEdwards } from "../../../src/scheme/frost/arithmetic.js";
import {
  bindingFactors,
  bindingOf,
  challenge,
  hash,
  hidingOf,
  scalarOf,
  weight,
} from "../../../src/scheme/frost/attempt.js";
import { elementLength, groupOrder, type Points } from "../../../src/scheme/frost/edwards.js";
import {
  corruptedShare,
  invalidCommitment,
  neutralCommitment,
  type FrostRequest,
  type FrostRounds,
} from "../../../src/scheme/frost/native.js";
import { concatBytes, splitBytes } from "../../../src/scheme/math/bytes.js";

type Primitives = Points & SecretArithmetic;

/** y = 1 */
const neutral = scalarOf(1n);

export function referenceEdwards(): Primitives & FrostRounds {
  const curve = { ...availablePoints(), ...portableEdwards(availablePoints()) };
  return {
    ...curve,
    commit: (secret, seeds) =>
      withNonces(curve, secret, seeds, (nonces) => nonces.map((one) => curve.multiplyBase(one))),
    answer: (secret, seeds, request) =>
      withNonces(curve, secret, seeds, (nonces, scalar) => {
        const answers = request.messages.map((_, i) => answer(curve, scalar, nonces, request, i));
        // Check last, to cover the value that was used. Shares made with a flipped bit would leak that bit.
        const expected = request.group.verificationKeys[request.party - 1];
        if (isLogarithm(curve, scalar, expected)) return answers;
        throw corruptedShare();
      }),
  };
}

/** Section 4.1: hashing in the key share protects against a weak random generator. */
function withNonces(
  curve: Primitives,
  secret: Secret,
  seeds: Uint8Array,
  use: (nonces: readonly Uint8Array[], scalar: Uint8Array) => readonly Uint8Array[],
): Uint8Array {
  return withSecret(secret, (scalar) => {
    const digests = splitBytes(seeds, elementLength).map((seed) => hash("nonce", seed, scalar));
    const nonces = digests.map((digest) => curve.reduce(digest));
    try {
      return concatBytes(use(nonces, scalar));
    } finally {
      for (const used of [...digests, ...nonces]) used.fill(0);
    }
  });
}

/** z_i = d + ρ_i·e + λ_i·c·x_i. The signer computes R and c itself, from the parties' commitments. */
function answer(
  curve: Primitives,
  scalar: Uint8Array,
  nonces: readonly Uint8Array[],
  { group, party, signers, messages, commitments }: FrostRequest,
  input: number,
): Uint8Array {
  const [hiding, binding] = [nonces[2 * input], nonces[2 * input + 1]];
  const [message, words] = [messages[input], commitments[input]];
  if (!hiding || !binding || !message || !words) throw new RangeError(`no input ${input}`);
  const at = signers.indexOf(party);
  const factors = bindingFactors(group, message, signers, words);
  const nonce = curve.multiplyAdd(scalarOf(factors[at] ?? 0n), binding, hiding);
  try {
    const commitment = words.reduce(
      (sum, one, i) =>
        i === at ? sum : curve.add(sum, partOf(curve, one, factors[i] ?? 0n, signers[i] ?? 0)),
      curve.multiplyBase(nonce),
    );
    if (Buffer.compare(commitment, neutral) === 0) throw neutralCommitment();
    const factor = (challenge(group, commitment, message) * weight(signers, party)) % groupOrder;
    return concatBytes([commitment, curve.multiplyAdd(scalarOf(factor), scalar, nonce)]);
  } finally {
    nonce.fill(0);
  }
}

/** D_j + ρ_j·E_j of another party. */
function partOf(points: Points, word: Uint8Array, factor: bigint, party: number): Uint8Array {
  const [hiding, rest] = [hidingOf(word), points.multiply(scalarOf(factor), bindingOf(word))];
  if (rest !== undefined && points.isGenerator(hiding)) return points.add(hiding, rest);
  throw invalidCommitment(party);
}
