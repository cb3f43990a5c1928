/** @module The arithmetic of threshold ECDSA in the addon, and its self-test. */
import { hash } from "node:crypto";
import { loadElliptic, Status, type EllipticAddon } from "../../base/native/elliptic.js";
import type { Secret } from "../../base/native/secrets.js";
import { computeWith, integerBytes, nativeSecrets, requireDone } from "../elliptic/native.js";
import { flattened } from "../../base/util/lists.js";
import { modulo, numberToBytes, splitBytes } from "../math/bytes.js";
import type { Derivation, EcdsaArithmetic, SigningArithmetic } from "./arithmetic.js";
import type { EcdsaCurve } from "./curves.js";
import { portableArithmetic } from "./portable.js";
import { inputNameLength, subsetKeyLength } from "./subset-keys.js";

/** SHA-256 of the signature share in `passesSelfTest`. The tests compute it without the addon. */
const knownAnswers: Readonly<Record<EcdsaCurve["algorithm"], string>> = {
  p256: "f4eb3a98d3700327c54aa3c2cc6b5b52bbbcac7ce8b05f4e297e26379a279d45",
  p384: "4cce01c3c68921fd1942d2a6049b0a476d99f4fb7070dca839a80fe162766f8c",
};

const tested = new Map<EcdsaCurve, SigningArithmetic | undefined>();

/** Undefined if the addon does not load, or fails its self-test. */
export function nativeEcdsa(curve: EcdsaCurve): SigningArithmetic | undefined {
  if (!tested.has(curve)) {
    const addon = loadElliptic();
    const native = addon && bind(addon, curve);
    tested.set(curve, native && passesSelfTest(native, curve) ? native : undefined);
  }
  return tested.get(curve);
}

/** The addon's arithmetic if it works, as it does on every node. */
export function arithmeticOf(curve: EcdsaCurve): EcdsaArithmetic {
  return nativeEcdsa(curve) ?? portableArithmetic(curve);
}

/** Computes one known signature share. The addon is built by whichever compiler the machine has, and one wrong answer can reveal a key. */
export function passesSelfTest(arithmetic: SigningArithmetic, curve: EcdsaCurve): boolean {
  const derivation = {
    party: 2,
    subsetKeys: sample(2 * subsetKeyLength),
    excluded: [[1], [3]],
    context: sample(32),
    names: sample(inputNameLength),
  };
  const scalar = sample(curve.numberLength);
  try {
    const points = arithmetic.commit(derivation);
    const answer = arithmetic.answer(derivation, { scalar, scale: 6, messages: scalar, points });
    return answer !== undefined && hash("sha256", answer) === knownAnswers[curve.algorithm];
  } catch {
    return false;
  }
}

function sample(length: number): Uint8Array {
  return Uint8Array.from({ length }, (_, i) => 251 - 3 * i);
}

function bind(addon: EllipticAddon, curve: EcdsaCurve): SigningArithmetic {
  const { algorithm, numberLength, pointLength } = curve;
  const compute = computeWith(addon, algorithm);
  return {
    ...nativeSecrets(addon, algorithm, numberLength, pointLength),
    macs: (keys, count, text) => compute("keyCommitments", count * subsetKeyLength, keys, text),
    commit(derivation) {
      const inputs = derivation.names.length / inputNameLength;
      return compute("commit", inputs * pointLength, ...encodeDerivation(derivation));
    },
    answer(derivation, { scalar, scale, messages, points }) {
      const out = new Uint8Array(3 * messages.length);
      const inputs = [
        ...encodeDerivation(derivation),
        scalar,
        integerBytes([scale]),
        messages,
        points,
      ];
      const status = addon.run("answer", algorithm, out, ...inputs);
      if (status === Status.faulty) return undefined;
      requireDone(status);
      return out;
    },
    commonSums(points, rows) {
      const length = points[0]?.length ?? 0;
      if (length === 0) return [];
      const sums = compute(
        "commonSums",
        length,
        Buffer.concat(points),
        integerBytes(flattened(rows)),
      );
      return splitBytes(sums, pointLength).map((sum) => (sum.some(Boolean) ? sum : undefined));
    },
    sum(terms) {
      // The addon gets the points as one buffer, in which a wrong length would shift the others.
      if (terms.some(([, point]) => point.length !== pointLength))
        throw new RangeError("invalid point");
      const points = Buffer.concat(terms.map(([, point]) => point));
      const factors = terms.map(([factor]) =>
        numberToBytes(modulo(factor, curve.order), numberLength),
      );
      const out = new Uint8Array(pointLength);
      requireDone(addon.run("sum", algorithm, out, points, Buffer.concat(factors)));
      return out.some(Boolean) ? out : undefined;
    },
    verify({ publicKey, messages, signatures }) {
      const count = messages.length / numberLength;
      return Array.from(compute("verify", count, publicKey, messages, signatures), Boolean);
    },
    async verifyInBackground({ publicKey, messages, signatures }) {
      const out = new Uint8Array(messages.length / numberLength);
      requireDone(
        await addon.runInBackground("verify", algorithm, out, publicKey, messages, signatures),
      );
      return Array.from(out, Boolean);
    },
  };
}

/**
 * The addon's inputs for a derivation. Each random polynomial is the sum over all subset keys of a pseudorandom value times
 * Π (j − X), where j runs over the parties that the key excludes. A key yields one value for the nonce, one for the factor,
 * and the coefficients of X to X^t for each of two masks. The weights are in that order, at X = `party`.
 */
function encodeDerivation({ party, subsetKeys, excluded, context, names }: Derivation): Secret[] {
  const weights: number[] = [];
  for (const parties of excluded) {
    const weight = parties.reduce((product, j) => product * (j - party), 1);
    const mask = parties.map((_, i) => weight * party ** (i + 1));
    weights.push(weight, weight, ...mask, ...mask);
  }
  return [subsetKeys, integerBytes(weights), context, names];
}
