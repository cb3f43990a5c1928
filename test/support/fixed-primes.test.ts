/** @module The tests' fixed primes reach dealers, and the real search still works without them. */
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { Dealer } from "../../src/client/dealer/dealer.js";
import { openKey, rsaKeyOf } from "../../src/scheme/index.js";
import { replacements } from "./replace.js";

const file = readFileSync("test/vectors/safe-primes.json", "utf8");
const published = (JSON.parse(file) as { 512: string[] })[512].map((hex) => BigInt(`0x${hex}`));
const publishedFactors = (modulus: bigint): bigint[] =>
  published.filter((prime) => modulus % prime === 0n);

async function dealModulus(): Promise<bigint> {
  const dealer = new Dealer(1024);
  try {
    const record = await dealer.deal(3, 2, new AbortController().signal, () => {});
    return rsaKeyOf(openKey(record)).modulus;
  } finally {
    dealer.end();
  }
}

describe("an RSA dealer that a test starts", () => {
  const replace = replacements();
  const choose = (mode: string): void =>
    replace.value(process, "env", { ...process.env, THSM_TEST_PRIMES: mode });

  it("uses fixed test primes, and a different pair than concurrent dealers", async () => {
    choose("fixed");
    const moduli = await Promise.all([dealModulus(), dealModulus(), dealModulus()]);
    expect(new Set(moduli).size).to.equal(3);
    for (const modulus of moduli) expect(publishedFactors(modulus)).to.have.lengthOf(2);
  });

  it("does not use the fixed test primes if the test asks for a real prime search", async () => {
    choose("search");
    expect(publishedFactors(await dealModulus())).to.deep.equal([]);
  });
});
