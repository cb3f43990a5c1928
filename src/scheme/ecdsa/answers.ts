/**
 * @module Combines ECDSA signature shares and identifies misbehaving parties.
 *
 * A valid signature does not prove the shares valid: a single rushing party can add e to its w_i and s·e to
 * its v_i without changing s. But a wrong polynomial of degree 2t meets the correct one in at most 2t parties,
 * and at most t corrupt parties add to those. So if 3t+1 shares lie on one polynomial, any share off it is
 * proven invalid.
 *
 * If 3t+1 parties have answered, 2t+1 are honest, so every honest party is in some quorum that yields the
 * signature. A party in no such quorum is then a culprit. With fewer answers it is only a suspect.
 */
import { InvalidSignatureShareError } from "../../base/errors.js";
import { asBuffer, toHex } from "../../base/util/encoding.js";
import { concatBytes, modulo, splitBytes } from "../math/bytes.js";
import { ascending } from "../../base/util/threshold.js";
import { subsets } from "../math/subsets.js";
import type { SignedBatch } from "./arithmetic.js";
import { requireMessage } from "./curves.js";
import { inverses } from "../math/inverse.js";
import type { EcdsaGroup } from "./group.js";
import { arithmeticOf } from "./native.js";
import { interpolation } from "../math/polynomial.js";
import type { Judgement, PartyShare } from "../scheme.js";

/** One party's answer to one message, in range and not yet proven right. */
export interface EcdsaAnswer extends PartyShare {
  /** The signature's first half. */
  readonly r: bigint;
  /** w_i */
  readonly denominator: bigint;
  /** v_i */
  readonly numerator: bigint;
}

/** `r ‖ w_i ‖ v_i`. @throws HsmError `ERR_INVALID_SIGNATURE_SHARE`, with the party as culprit */
export function parseEcdsaAnswer(
  { parties, curve: { order, numberLength } }: EcdsaGroup,
  index: number,
  bytes: Uint8Array,
): EcdsaAnswer {
  if (!Number.isInteger(index) || index < 1 || index > parties) {
    throw new InvalidSignatureShareError([], `party ${index} is not in 1…${parties}`);
  }
  // One conversion to text costs a third of three, and the client parses k answers for each input.
  const hex = toHex(bytes);
  const numberAt = (i: number): bigint =>
    BigInt(`0x0${hex.slice(2 * i * numberLength, 2 * (i + 1) * numberLength)}`);
  const r = numberAt(0);
  const denominator = numberAt(1);
  const numerator = numberAt(2);
  const isInRange = r < order && denominator < order && numerator < order;
  if (bytes.length === 3 * numberLength && isInRange && r !== 0n) {
    return { index, r, denominator, numerator };
  }
  throw new InvalidSignatureShareError([index], `signature share of party ${index} is malformed`);
}

/** Combines each message's 2t+1 shares and verifies the signature. Undefined where that fails. */
export function combineEcdsa(
  group: EcdsaGroup,
  messages: readonly Uint8Array[],
  answers: readonly (readonly EcdsaAnswer[])[],
): (Uint8Array | undefined)[] {
  const batch = combineShares(group, messages, answers);
  return keepValid(group, batch, arithmeticOf(group.curve).verify(batch));
}

/** As `combineEcdsa`, but another thread verifies. */
export async function combineEcdsaInBackground(
  group: EcdsaGroup,
  messages: readonly Uint8Array[],
  answers: readonly (readonly EcdsaAnswer[])[],
): Promise<(Uint8Array | undefined)[]> {
  const batch = combineShares(group, messages, answers);
  return keepValid(group, batch, await arithmeticOf(group.curve).verifyInBackground(batch));
}

/** Copies, because the signatures go to different callers. */
function keepValid(
  { curve }: EcdsaGroup,
  { signatures }: SignedBatch,
  isValid: readonly boolean[],
): (Uint8Array | undefined)[] {
  const all = splitBytes(signatures, 2 * curve.numberLength);
  return all.map((signature, i) => (isValid[i] === true ? signature.slice() : undefined));
}

/**
 * s = v/w for each message, with one inversion for all. The signatures cannot be verified as a batch, because r does not
 * determine the sign of R.
 */
function combineShares(
  group: EcdsaGroup,
  messages: readonly Uint8Array[],
  answers: readonly (readonly EcdsaAnswer[])[],
): SignedBatch {
  const { order, numberLength } = group.curve;
  for (const message of messages) requireMessage(group.curve, message);
  let known = { parties: [] as readonly number[], weights: [] as readonly bigint[] };
  const weightsOf = (parties: readonly number[]): readonly bigint[] => {
    // The common denominator of the Lagrange coefficients cancels in v/w.
    if (
      parties.length !== known.parties.length ||
      parties.some((one, i) => one !== known.parties[i])
    )
      known = { parties, weights: interpolation(parties, 0).coefficients };
    return known.weights;
  };
  const fractions = messages.map((_, input) => {
    const some = answers[input] ?? [];
    const [r] = some.map((one) => one.r);
    const isComplete = some.length >= group.threshold && some.every((one) => one.r === r);
    if (r === undefined || !isComplete) return { r: 0n, numerator: 0n, denominator: 0n };
    const coefficients = weightsOf(some.map(({ index }) => index));
    const sum = (of: "numerator" | "denominator"): bigint =>
      some.reduce((total, one, i) => total + one[of] * (coefficients[i] ?? 0n), 0n);
    return {
      r,
      numerator: modulo(sum("numerator"), order),
      denominator: modulo(sum("denominator"), order),
    };
  });
  const inverted = inverses(
    fractions.map(({ denominator }) => denominator),
    order,
  );
  const hexOf = (half: bigint): string => half.toString(16).padStart(2 * numberLength, "0");
  const signatures = new Uint8Array(2 * numberLength * fractions.length);
  const texts = fractions.map(
    ({ r, numerator }, i) => hexOf(r) + hexOf((numerator * (inverted[i] ?? 0n)) % order),
  );
  asBuffer(signatures).write(texts.join(""), "hex");
  return {
    publicKey: group.publicKey,
    messages: concatBytes(messages),
    signatures,
  };
}

/**
 * Finds the first quorum that yields a valid signature, and classifies the other shares. Undefined if more
 * shares are needed to decide anything.
 */
export function judgeEcdsa(
  group: EcdsaGroup,
  message: Uint8Array,
  answers: readonly EcdsaAnswer[],
): Judgement | undefined {
  const { threshold, maxStolen, curve } = group;
  const first = new Map(answers.toReversed().map((one) => [one.index, one]));
  const all = [...first.values()].toReversed();
  // More than t parties include an honest one, and all honest parties have the same R.
  const { r } =
    all.find((one) => all.filter((other) => other.r === one.r).length > maxStolen) ?? {};
  if (r === undefined) return undefined;
  const agreed = all.filter((one) => one.r === r);
  const culprits = listParties(all.filter((one) => one.r !== r));

  const proven = provenAnswers(group, agreed);
  let found: { readonly signature: Uint8Array; readonly quorum: number[] } | undefined;
  const cleared = new Set<EcdsaAnswer>();
  for (const quorum of subsets(agreed, threshold)) {
    if (quorum.every((one) => cleared.has(one))) continue;
    const [signature] = combineEcdsa(group, [message], [quorum]);
    if (signature === undefined) continue;
    found ??= { signature, quorum: listParties(quorum) };
    if (proven !== undefined) break;
    // A share on the quorum's polynomials could replace any member of the quorum.
    for (const one of agreed) if (isOnPolynomials(curve.order, quorum, one)) cleared.add(one);
  }
  if (found === undefined) {
    const nothing = { signature: undefined, quorum: [], suspects: [] };
    return culprits.length === 0 ? undefined : { ...nothing, culprits };
  }
  const off = listParties(agreed.filter((one) => !(proven ?? [...cleared]).includes(one)));
  return all.length > 3 * maxStolen
    ? { ...found, culprits: ascending([...culprits, ...off]), suspects: [] }
    : { ...found, culprits, suspects: off };
}

/**
 * The shares on one polynomial, if there are enough to prove it correct. This exposes a corrupt party that
 * preserved s, even though every quorum with that party yields the signature.
 */
function provenAnswers(
  { threshold, maxStolen, curve }: EcdsaGroup,
  answers: readonly EcdsaAnswer[],
): readonly EcdsaAnswer[] | undefined {
  if (answers.length <= 3 * maxStolen) return undefined;
  for (const quorum of subsets(answers, threshold)) {
    const on = answers.filter((one) => isOnPolynomials(curve.order, quorum, one));
    if (on.length > 3 * maxStolen) return on;
  }
  return undefined;
}

function isOnPolynomials(
  order: bigint,
  quorum: readonly EcdsaAnswer[],
  answer: EcdsaAnswer,
): boolean {
  if (quorum.includes(answer)) return true;
  const parties = quorum.map(({ index }) => index);
  const { denominator, coefficients } = interpolation(parties, answer.index);
  return (["numerator", "denominator"] as const).every((half) => {
    const expected = quorum.reduce((sum, one, i) => sum + one[half] * (coefficients[i] ?? 0n), 0n);
    return (expected - denominator * answer[half]) % order === 0n;
  });
}

function listParties(answers: readonly EcdsaAnswer[]): number[] {
  return ascending(answers.map(({ index }) => index));
}
