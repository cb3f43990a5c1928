/**
 * @module Commitments to integers, g^value·h^blinding mod M (Damgård and Fujisaki, ASIACRYPT 2002). Nobody may be able to
 * take roots modulo M, so M is the RSA-2048 challenge number and never a key's own modulus.
 */
import { createHash } from "node:crypto";
import { bytesToNumber } from "../math/bytes.js";
import { Exponentiator } from "../math/modexp.js";
import type { RsaPublicKey } from "../types.js";

export const commitmentGroup: Pick<RsaPublicKey, "modulus" | "modulusLength"> = {
  modulus: BigInt(
    "2519590847565789349402718324004839857142928212620403202777713783604366202070" +
      "7595556264018525880784406918290641249515082189298559149176184502808489120072" +
      "8449926873928072877767359714183472702618963750149718246911650776133798590957" +
      "0009733045974880842840179742910064245869181719511874612151517265463228221686" +
      "9987549182422433637259085141865462043576798423387184774447920739934236584823" +
      "8242811981638150106748104516603773060562016196762561338441436038339044149526" +
      "3443219011465754445417842402092461651572335077870774981712577246796292638635" +
      "6373289912154831438167899885040445364023527381951378636564391212010397122822" +
      "120720357",
  ),
  modulusLength: 256,
};

/** 144 bits longer than M, so that h^blinding is uniform among the powers of h. */
export const blindingLength: number = commitmentGroup.modulusLength + 18;

let exponentiator: Exponentiator | undefined;

/** Both arguments may be secret. */
export function commitToInteger(value: bigint, blinding: bigint): bigint {
  exponentiator ??= new Exponentiator(commitmentGroup.modulus);
  const power = exponentiator.setExponent(value).power(generator("g"));
  const mask = exponentiator.setExponent(blinding).power(generator("h"));
  exponentiator.erase();
  return (power * mask) % commitmentGroup.modulus;
}

/** Derived by a hash, so that nobody knows a relation between g and h. */
function generator(name: string): bigint {
  const hash = createHash("shake256", { outputLength: blindingLength });
  const root = bytesToNumber(hash.update(`thsm/v1 integer commitment ${name}`).digest());
  return root ** 2n % commitmentGroup.modulus;
}
