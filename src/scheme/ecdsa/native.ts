/** @module The arithmetic of threshold ECDSA in the addon, and the choice between it and the reference. */
import { loadElliptic, Status, type EllipticAddon } from "../../native/elliptic.js";
import type { Secret } from "../../native/secrets.js";
import { computeWith, integerBytes, nativeSecrets, requireDone } from "../elliptic/native.js";
import { flattened } from "../../util/lists.js";
import { modulo, numberToBytes, splitBytes } from "../math/bytes.js";
import type { Derivation, EcdsaArithmetic } from "./arithmetic.js";
import type { EcdsaCurve } from "./curves.js";
import { referenceArithmetic } from "./reference.js";
import { inputNameLength, subsetKeyLength } from "./subset-keys.js";

const chosen = new Map<EcdsaCurve, EcdsaArithmetic>();

/** The addon, if it loads and passes its self-test. Otherwise the reference. */
export function arithmeticOf(curve: EcdsaCurve): EcdsaArithmetic {
  let arithmetic = chosen.get(curve);
  if (arithmetic === undefined) {
    const [addon, reference] = [loadElliptic(), referenceArithmetic(curve)];
    const native = addon && nativeArithmetic(addon, curve);
    arithmetic = native !== undefined && agree(native, reference) ? native : reference;
    chosen.set(curve, arithmetic);
  }
  return arithmetic;
}

/** The addon is built by whichever compiler the machine has, and one wrong answer can reveal a key. */
function agree(native: EcdsaArithmetic, reference: EcdsaArithmetic): boolean {
  const derivation = {
    party: 2,
    subsetKeys: sample(2 * subsetKeyLength),
    excluded: [[1], [3]],
    context: sample(32),
    names: sample(inputNameLength),
  };
  const scalar = sample(native.scalarLength);
  const answerOf = (arithmetic: EcdsaArithmetic): string => {
    const points = arithmetic.commit(derivation);
    return String(arithmetic.answer(derivation, { scalar, scale: 6, messages: scalar, points }));
  };
  try {
    return answerOf(native) === answerOf(reference);
  } catch {
    return false;
  }
}

function sample(length: number): Uint8Array {
  return Uint8Array.from({ length }, (_, i) => 251 - 3 * i);
}

function nativeArithmetic(addon: EllipticAddon, curve: EcdsaCurve): EcdsaArithmetic {
  const { algorithm, numberLength, pointLength } = curve;
  const compute = computeWith(addon, algorithm);
  return {
    ...nativeSecrets(addon, algorithm, numberLength, pointLength),
    isNative: true,
    macs: (keys, count, text) => compute("keyCommitments", count * subsetKeyLength, keys, text),
    commit(derivation) {
      const inputs = derivation.names.length / inputNameLength;
      return compute("commit", inputs * pointLength, ...argumentsOf(derivation));
    },
    answer(derivation, { scalar, scale, messages, points }) {
      const out = new Uint8Array(3 * messages.length);
      const inputs = [...argumentsOf(derivation), scalar, integerBytes([scale]), messages, points];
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

/** The weights are those of `randomShares`, in the order in which each key's values are drawn. */
function argumentsOf({ party, subsetKeys, excluded, context, names }: Derivation): Secret[] {
  const weights: number[] = [];
  for (const parties of excluded) {
    const weight = parties.reduce((product, j) => product * (j - party), 1);
    const mask = parties.map((_, i) => weight * party ** (i + 1));
    weights.push(weight, weight, ...mask, ...mask);
  }
  return [subsetKeys, integerBytes(weights), context, names];
}
