/**
 * @module A process in which an Ed25519 signer answers once. Its key share is 1. It prints its seeds and commitments, and
 * waits for its standard input to end.
 */
import { holdSecret } from "../../../src/native/secrets.js";
import { scalarOf } from "../../../src/scheme/frost/attempt.js";
import { basePoint } from "../../../src/scheme/frost/edwards.js";
import { FrostSigner } from "../../../src/scheme/frost/signer.js";
import { loadCurve } from "../../../src/scheme/frost/sodium.js";

const group = { publicKey: basePoint, verificationKeys: [basePoint], threshold: 2, parties: 3 };
const signer = new FrostSigner(await loadCurve(), group, 1, holdSecret(scalarOf(1n)));
const [messages, attempt] = [[Buffer.from("message")], { request: "", parties: [1, 2] }];
for (const { word, secret } of signer.open(messages, attempt)) {
  const state = Buffer.from(secret).toString("hex");
  signer.sign(messages, attempt, [
    { secret, words: [word, Buffer.concat([basePoint, basePoint])] },
  ]);
  Object.assign(globalThis, { state });
  console.log(state);
}
process.stdin.resume();
