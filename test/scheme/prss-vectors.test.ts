import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../src/base/package.js";
import { combineEcdsa } from "../../src/scheme/ecdsa/answers.js";
import { ecdsaCurveOf, messageOfDigest } from "../../src/scheme/ecdsa/curves.js";
import { EcdsaKey, prssOn } from "../../src/scheme/ecdsa/prss.js";
import { isEcdsaGroupSound, parseEcdsaGroup } from "../../src/scheme/ecdsa/group.js";
import { nativeEcdsa } from "../../src/scheme/ecdsa/native.js";
import { referenceArithmetic } from "./native/ecdsa-reference.js";
import { serializeEcdsaShare } from "../../src/scheme/ecdsa/share.js";
import { installed, needs, slow } from "../support/needs.js";
import { P256Parties } from "./p256-parties.js";
import { fromHex, toHex, vectors } from "./support.js";

/** Written by test/vectors/prss.py, a second implementation. Its README explains the fields. */
interface KeyVector {
  readonly curve: string;
  readonly k: number;
  readonly n: number;
  readonly privateKey: string;
  readonly shares: string[];
  readonly subsetKeys: { readonly excluded: number[]; readonly key: string }[];
  readonly record: string;
  readonly requests: RequestVector[];
}

interface RequestVector {
  readonly hash: string;
  readonly parties: number[];
  readonly context: string;
  readonly sigma: number;
  readonly inputs: InputVector[];
  /** What each party appends to its first round message. */
  readonly tags: string[];
}

interface InputVector {
  readonly digest: string;
  readonly h: string;
  readonly R: string;
  readonly roundMessages: string[];
  readonly answers: string[];
  readonly signature: string;
}

function keyOf({ k, n, ...vector }: KeyVector): P256Parties {
  const curve = ecdsaCurveOf(vector.curve)!;
  const subsetKeys = vector.subsetKeys.map((one) => ({ ...one, key: fromHex(one.key) }));
  return new P256Parties(k, n, {
    group: parseEcdsaGroup(curve, fromHex(vector.record), k, n),
    shares: vector.shares.map((x, i) => serializeEcdsaShare(curve, i + 1, fromHex(x), subsetKeys)),
  });
}

describe("the test vectors of threshold ECDSA", () => {
  for (const vector of vectors("prss.json") as KeyVector[]) {
    const curve = ecdsaCurveOf(vector.curve)!;

    describe(`${curve.name}, ${vector.k} of ${vector.n}`, () => {
      it("the key's public record is valid, and the shares reconstruct the private key", () => {
        const { dealt } = keyOf(vector);
        expect(isEcdsaGroupSound(dealt.group)).to.equal(true);
        const whole = prssOn(curve).recover!(new EcdsaKey(dealt.group), dealt.shares);
        expect(toHex(whole as Uint8Array)).to.equal(vector.privateKey);
      });

      for (const { hash, parties, context, sigma, inputs, tags } of vector.requests) {
        it(`the signers ${parties.join()} reproduce the vector's messages and signatures`, () => {
          const [key, attempt] = [keyOf(vector), { request: hash, parties }];
          const messages = inputs.map(({ digest }) => messageOfDigest(curve, fromHex(digest)));
          expect(messages.map(toHex)).to.deep.equal(inputs.map(({ h }) => h));
          const words = key.words(messages, attempt);
          for (const [at, party] of parties.entries()) {
            const [sent, answers] = [words.get(party)!, key.sign(party, messages, attempt, words)];
            expect(sent.map(toHex)).to.deep.equal(
              inputs.map((one, j) => one.roundMessages[at]! + (j === 0 ? tags[at] : "")),
            );
            expect(answers.map(toHex)).to.deep.equal(inputs.map((one) => one.answers[at]));
          }
          const combined = combineEcdsa(key.dealt.group, messages, key.answers(messages, attempt));
          expect(combined.map((one) => one && toHex(one))).to.deep.equal(
            inputs.map(({ signature }) => signature),
          );
        });

        for (const kind of ["native", "reference"]) {
          it(`the ${kind} arithmetic reproduces the nonce points and signature shares of the signers ${parties.join()}`, () => {
            const arithmetic = (kind === "native" ? nativeEcdsa : referenceArithmetic)(curve)!;
            const { shares } = keyOf(vector);
            const joined = (part: (input: InputVector, j: number) => string): string =>
              inputs.map(part).join("");
            // The first 14 bytes of `name`, and j.
            const names = joined((one, j) => `${one.roundMessages[0]!.slice(0, 28)}0${j}`);
            const request = { context: fromHex(context), names: fromHex(names) };
            for (const [at, party] of parties.entries()) {
              const { excluded, secrets } = shares[party - 1]!;
              const derivation = { ...request, party, excluded, subsetKeys: secrets.subsetKeys };
              expect(toHex(arithmetic.commit(derivation))).to.equal(
                joined((one) => one.roundMessages[at]!.slice(64)),
              );
              const answers = arithmetic.answer(derivation, {
                scalar: secrets.scalar,
                scale: sigma,
                messages: fromHex(joined(({ h }) => h)),
                points: fromHex(joined(({ R }) => R)),
              });
              expect(toHex(answers!)).to.equal(joined((one) => one.answers[at]!));
            }
          });
        }
      }
    });
  }

  needs(slow, installed("python3"))
    .it("equal the output of the Python implementation, prss.py", () => {
      const dir = mkdtempSync(join(tmpdir(), "thsm-vectors-"));
      try {
        const file = join(dir, "prss.json");
        execFileSync("python3", [join(packageFolder, "test/vectors/prss.py"), file]);
        expect(JSON.parse(readFileSync(file, "utf8"))).to.deep.equal(vectors("prss.json"));
      } finally {
        rmSync(dir, { recursive: true });
      }
    })
    .timeout(300_000);
});
