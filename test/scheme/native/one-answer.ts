/**
 * @module A process in which an Ed25519 signer answers once. Its key share is 1. It prints its seeds and commitments, and
 * waits for its standard input to end.
 */
import { holdSecret } from "../../../src/base/native/secrets.js";
import { scalarOf } from "../../../src/scheme/frost/attempt.js";
import { basePoint } from "../../../src/scheme/frost/edwards.js";
import { FrostSigner } from "../../../src/scheme/frost/signer.js";
import { nativeEdwards } from "../../../src/scheme/frost/native.js";
import { hedgedRandom } from "../../../src/base/native/hedged-random.js";

const group = { publicKey: basePoint, verificationKeys: [basePoint], threshold: 2, parties: 3 };
const signer = new FrostSigner(nativeEdwards()!, group, 1, holdSecret(scalarOf(1n)));
const [messages, attempt] = [[Buffer.from("message")], { request: "", parties: [1, 2] }];
for (const { word, secret } of signer.open(messages, attempt)) {
  const state = Buffer.from(secret).toString("hex");
  signer.sign(messages, attempt, [
    { secret, words: [word, Buffer.concat([basePoint, basePoint])] },
  ]);
  Object.assign(globalThis, { state });
  // Subset keys and polynomials come from this source. The value is printed inverted, and then erased.
  const drawn = hedgedRandom()(32);
  const inverted = Buffer.from(drawn.map((byte) => ~byte)).toString("hex");
  drawn.fill(0);
  console.log(state + inverted);
}
process.stdin.resume();
