/** @module Schnorr's proof of knowledge of x with X = x·G. A proof is c ‖ z, with z = r + c·x. */
import { hedgedRandom } from "../../base/native/hedged-random.js";
import { bytesToNumber, concatBytes, framedHash } from "../math/bytes.js";
import { type EllipticGroup, randomScalar, type SecretArithmetic } from "./group.js";

export function proveLogarithm(
  group: EllipticGroup,
  secrets: SecretArithmetic,
  scalar: Uint8Array,
  binding: Uint8Array,
): Uint8Array {
  const point = secrets.multiplyBase(scalar);
  const nonce = randomScalar(secrets, hedgedRandom(point, binding));
  const challenge = group.scalarOf(
    hashChallenge(group, point, secrets.multiplyBase(nonce), binding),
  );
  const response = secrets.multiplyAdd(challenge, scalar, nonce);
  nonce.fill(0);
  return concatBytes([challenge, response]);
}

export function isLogarithmProof(
  group: EllipticGroup,
  point: Uint8Array | undefined,
  proof: Uint8Array,
  binding: Uint8Array,
): boolean {
  if (point === undefined || !group.isPoint(point)) return false;
  if (proof.length !== 2 * group.scalarLength) return false;
  const challenge = group.numberOf(proof.subarray(0, group.scalarLength));
  const response = group.numberOf(proof.subarray(group.scalarLength));
  if (response >= group.order) return false;
  const first = group.sum([
    [response, group.base],
    [-challenge, point],
  ]);
  return first !== undefined && hashChallenge(group, point, first, binding) === challenge;
}

function hashChallenge(
  { name, order }: EllipticGroup,
  point: Uint8Array,
  first: Uint8Array,
  binding: Uint8Array,
): bigint {
  const label = Buffer.from(`thsm/v1 ${name} knowledge`);
  return bytesToNumber(framedHash([label, point, first, binding])) % order;
}
