/** @module One thread's time for a full-length secret exponentiation. */
import { createDiffieHellman, randomBytes } from "node:crypto";
import { bytesToNumber } from "../../src/scheme/math/bytes.js";
import { Exponentiator } from "../../src/scheme/math/modexp.js";
import { quantile, type Exponentiation } from "./measure.js";

const rounds = 150;

/** The medians; both in turns. */
export function timeExponentiation(modulus: Uint8Array): Exponentiation {
  const exponent = randomBytes(modulus.length);
  const base = randomBytes(modulus.length);
  base[0] = 0;
  const openssl = createDiffieHellman(Buffer.from(modulus), 2);
  openssl.setPrivateKey(exponent);
  const used = new Exponentiator(bytesToNumber(modulus)).setExponent(bytesToNumber(exponent));
  const number = bytesToNumber(base);
  const times = Array.from({ length: rounds }, () => ({
    opensslMs: timed(() => openssl.computeSecret(base)),
    usedMs: timed(() => used.power(number)),
  }));
  const median = (name: keyof Exponentiation): number =>
    quantile(
      times.map((one) => one[name]),
      0.5,
    );
  return { opensslMs: median("opensslMs"), usedMs: median("usedMs") };
}

function timed(action: () => unknown): number {
  const start = performance.now();
  action();
  return performance.now() - start;
}
