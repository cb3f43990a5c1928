/** @module Keys of ordinary primes, shared over the integers: small ones, so that all choices of parties can be tried. */
import { modInv, modPow } from "bigint-mod-arith";
import { expect } from "chai";
import * as fc from "fast-check";
import { checkPrimeSync } from "node:crypto";
import { bitLength, bytesToNumber, numberToBytes } from "../../src/scheme/math/bytes.js";
import { withRecord } from "../../src/scheme/rsa/dealer.js";
import { factorsBy } from "../../src/scheme/rsa/factors.js";
import { isExponent } from "../../src/scheme/rsa/group-key.js";
import { isCoprime } from "../../src/scheme/math/inverse.js";
import {
  combineAll,
  type DealtKey,
  dealOverIntegers,
  findQuorum,
  groupKeyBytes,
  openKey,
  parseGroupKey,
  parseKeyShare,
  parseSignatureShare,
  type ProofContext,
  requireDealable,
  type RsaPrivateKey,
  serializeKeyShare,
  ShareSigner,
  ShoupKey,
  shoupIntegers,
  type SignatureShare,
  subsets,
  verifyGroupKey,
  verifyKeyShare,
  verifyShareProof,
} from "../../src/scheme/index.js";
import { exponentOfGroup } from "../../src/scheme/rsa/integer-dealer.js";
import { KeyShare } from "../../src/scheme/rsa/key-share.js";
import { factorial } from "../../src/scheme/math/polynomial.js";
import { smallerOf } from "../../src/scheme/rsa/share.js";
import { coefficientLimit, secretLength, secretLimit } from "../../src/scheme/rsa/sharing.js";
import { fixedRandom, ordinaryPrimes, testPrimes } from "../support/keys.js";
import { choices } from "./fixture.js";
import { byFactors, expectCode, numRuns } from "./support.js";

const context: ProofContext = { keyId: "00112233445566778899aabbccddeeff", epoch: 0 };

interface Dealing extends DealtKey {
  readonly key: RsaPrivateKey;
  readonly signers: readonly ShareSigner[];
}

function dealt(
  key: RsaPrivateKey,
  [parties, threshold]: readonly [number, number],
  seed: string,
): Dealing {
  const made = dealOverIntegers({ ...key, parties, threshold, random: fixedRandom(seed) });
  return { ...made, key, signers: made.shares.map((one) => new ShareSigner(made.group, one)) };
}

/** `bits`: the least that OpenSSL computes with, so that hundreds of keys can be tried. */
function deal(
  choice: readonly [number, number],
  seed: string,
  { bits = 512, publicExponent = 65537n, again = "" } = {},
): Dealing {
  return dealt({ ...ordinaryPrimes(bits, seed), publicExponent }, choice, `${seed}${again}`);
}

function sharesOf({ group, signers }: Dealing, message: Uint8Array): SignatureShare[] {
  return signers.map((signer, i) => parseSignatureShare(group, i + 1, signer.sign(message)));
}

function signatureOf({ key }: Dealing, message: Uint8Array): Uint8Array {
  const d = modInv(key.publicExponent, exponentOfGroup(key));
  const power = modPow(bytesToNumber(message), d, key.p * key.q);
  return numberToBytes(power, message.length);
}

const messages = fc.uint8Array({ minLength: 63, maxLength: 63 });
/** Below N, and 0 or ±1 modulo no factor but by a chance of 2^-250. */
const messageOf = (bytes: Uint8Array): Uint8Array => Uint8Array.from([1, ...bytes]);

describe("RSA sharing over the integers", function () {
  this.timeout(120_000);

  it("signs with every k of n parties, for every public exponent that works with n parties", async () => {
    const exponents = fc.constantFrom(3n, 17n, 65537n, 2n ** 32n + 1n, 2n ** 64n - 59n);
    await fc.assert(
      fc.property(fc.constantFrom(...choices), exponents, fc.nat(99), messages, (...drawn) => {
        const [choice, publicExponent, seed, bytes] = drawn;
        fc.pre(isExponent(publicExponent, choice[0]));
        const primes = ordinaryPrimes(512, String(seed));
        fc.pre(isCoprime(publicExponent, exponentOfGroup(primes)));
        const dealing = deal(choice, String(seed), { publicExponent });
        expect(verifyGroupKey(dealing.group)).to.equal(true);
        expect(dealing.shares.every((one) => verifyKeyShare(dealing.group, one))).to.equal(true);
        const message = messageOf(bytes);
        const right = signatureOf(dealing, message);
        for (const quorum of subsets(sharesOf(dealing, message), choice[1])) {
          expect(combineAll(dealing.group, [message], [quorum])).to.deep.equal([right]);
        }
      }),
      { numRuns: 2 * numRuns },
    );
  });

  it("identifies the public exponents that do not work with n parties", () => {
    expect([1, 2, 3].map((n) => isExponent(3n, n))).to.deep.equal([true, true, false]);
    expect([16, 17].map((n) => isExponent(17n, n))).to.deep.equal([true, false]);
    for (const e of [65537n, 2n ** 32n + 1n]) expect(isExponent(e, 32)).to.equal(true);
    for (const e of [0n, 1n, 2n, 4n, 65536n, 2n ** 64n + 1n]) {
      expect(isExponent(e, 2)).to.equal(false);
    }
    // Also when a key is dealt anew, to more than before.
    expect(() => deal([3, 2], "few", { publicExponent: 3n })).to.throw(RangeError, "exponent 3");
  });

  it("makes no signature from a wrong signature share, and marks the sender as a suspect, never as a proven culprit", async () => {
    await fc.assert(
      fc.property(fc.nat(99), fc.integer({ min: 1, max: 5 }), messages, (seed, party, bytes) => {
        const dealing = deal([5, 3], String(seed));
        const { group } = dealing;
        const message = messageOf(bytes);
        const shares = sharesOf(dealing, message);
        const factor = bytesToNumber(fixedRandom(`wrong/${seed}`)(30));
        const spoiled = shares.map((share) =>
          share.index === party
            ? { index: party, value: smallerOf(group, (share.value * factor) % group.modulus) }
            : share,
        );
        for (const quorum of subsets(spoiled, 3)) {
          const isGood = !quorum.some(({ index }) => index === party);
          const [made] = combineAll(group, [message], [quorum]);
          expect(made !== undefined).to.equal(isGood);
        }
        const judged = findQuorum(group, message, spoiled);
        expect([judged?.culprits, judged?.suspects]).to.deep.equal([[], [party]]);
        expect(judged?.signature).to.deep.equal(signatureOf(dealing, message));
      }),
      { numRuns },
    );
  });

  it("makes no signature from shares of two different dealings", async () => {
    await fc.assert(
      fc.property(fc.nat(99), messages, (seed, bytes) => {
        const [one, other] = [deal([4, 3], `${seed}`), deal([4, 3], `${seed}`, { again: "2" })];
        expect(other.group.modulus).to.equal(one.group.modulus);
        const message = messageOf(bytes);
        const [ours, theirs] = [sharesOf(one, message), sharesOf(other, message)];
        for (const quorum of subsets(ours, 3)) {
          for (const { index } of quorum) {
            const mixed = quorum.map((share) =>
              share.index === index ? (theirs[index - 1] ?? share) : share,
            );
            expect(combineAll(one.group, [message], [mixed])).to.deep.equal([undefined]);
          }
        }
        const foreign = other.shares[0] as KeyShare;
        expect(verifyKeyShare(one.group, foreign)).to.equal(false);
      }),
      { numRuns },
    );
  });

  it("hides the private exponent from any k-1 parties: another exponent could give them the same shares", () => {
    const modulus = 2n ** 256n - 189n;
    for (const [parties, threshold] of choices) {
      const delta = factorial(parties);
      const all = Array.from({ length: parties }, (_, i) => i + 1);
      for (const few of subsets(all, threshold - 1)) {
        // n!·N·Π(1 - X/i), for the largest difference of two d that there is.
        let shift = [delta * modulus];
        for (const i of few) {
          const next = [...shift, 0n];
          for (const [degree, coefficient] of shift.entries()) {
            expect(coefficient % BigInt(i), `${few.join()} of ${parties}`).to.equal(0n);
            next[degree + 1] = (next[degree + 1] ?? 0n) - coefficient / BigInt(i);
          }
          shift = next;
        }
        const total = shift.slice(1).reduce((sum, one) => sum + (one < 0n ? -one : one), 0n);
        expect(total << 144n <= coefficientLimit({ modulus, threshold, parties })).to.equal(true);
        const at = (x: number): bigint =>
          shift.reduceRight((sum, one) => sum * BigInt(x) + one, 0n);
        for (const i of few) expect(at(i)).to.equal(0n);
      }
    }
  });

  it("accepts a key share of the maximum size and verifies its share proof, but refuses a larger share or zero", () => {
    for (const [parties, threshold] of choices) {
      const { p, q } = ordinaryPrimes(1024);
      const terms = { modulus: p * q, publicExponent: 65537n, threshold, parties };
      const shape = { ...terms, sharing: "integers" } as const;
      const longest = secretLimit(shape) - 1n;
      const { group, shares } = withRecord(shape, () => longest, 4n);
      const [share] = shares as [KeyShare];
      expect(parseKeyShare(serializeKeyShare(share, group), group).secret).to.equal(longest);
      for (const secret of [0n, longest + 1n]) {
        const bytes = numberToBytes(secret, secretLength(group));
        const serialized = serializeKeyShare(new KeyShare(1, bytes), group);
        expectCode(() => parseKeyShare(serialized, group), "ERR_INVALID_KEY_SHARE");
      }
      const message = numberToBytes(terms.modulus / 3n, 128);
      const signer = new ShareSigner(group, share);
      let asked = 0;
      const proof = signer.prove(message, context, (length) => {
        asked = length;
        return new Uint8Array(length).fill(255);
      });
      // z = s·c + r with a challenge c of 256 bits: r has as many more again, for the secrecy of s.
      expect(8 * asked).to.be.at.least(bitLength(longest) + 512);
      const own = parseSignatureShare(group, 1, signer.sign(message));
      expect(verifyShareProof(group, message, own, proof, context)).to.equal(true);
      const other = { index: 1, value: own.value + 1n };
      expect(verifyShareProof(group, message, other, proof, context)).to.equal(false);
    }
  });

  it("never deals a coefficient or share that exceeds its maximum size", async () => {
    await fc.assert(
      fc.property(fc.constantFrom(...choices), fc.nat(99), (choice, seed) => {
        const { group, shares } = deal(choice, String(seed));
        for (const { secret } of shares) {
          expect(secret > 0n && secret < secretLimit(group)).to.equal(true);
        }
      }),
      { numRuns },
    );
  });

  it("lets k parties recover the primes, and no fewer", async () => {
    await fc.assert(
      fc.property(fc.nat(99), (seed) => {
        const { group, shares, key } = deal([5, 3], String(seed), { bits: 1024 });
        const opened = openKey(new ShoupKey(group).record);
        const secrets = shares.map((share) => serializeKeyShare(share, group));
        const quorums = [...subsets(secrets, 3)];
        const whole = shoupIntegers.recover(opened, quorums[seed % quorums.length] ?? []);
        expect([key.p, key.q]).to.include(bytesToNumber(whole.subarray(8, 72)));
        const { record } = shoupIntegers.deal(whole, 7, 4);
        expect(openKey(record).isSound()).to.equal(true);
        expect(record.numbers["modulus"]).to.deep.equal(groupKeyBytes(group).modulus);
        const few = () => shoupIntegers.recover(opened, secrets.slice(0, 2));
        expectCode(few, "ERR_INVALID_KEY_SHARE");
      }),
      { numRuns: 5 },
    );
    expect(factorsBy(15n, 0n)).to.equal(undefined);
  });

  it("round-trips through serialisation, for each key size in whole bytes", () => {
    for (const bits of [1024, 1280, 2048]) {
      const { group } = deal([3, 2], "sizes", { bits, publicExponent: 17n + 2n });
      expect(parseGroupKey(groupKeyBytes(group), "integers")).to.deep.equal(group);
      expect(openKey(new ShoupKey(group).record).isSound()).to.equal(true);
      expectCode(() => parseGroupKey(groupKeyBytes(group)), "ERR_INVALID_MESSAGE");
    }
  });

  describe("if an attacker knows the primes", () => {
    it("verifies an honest party's share proof even if a crafted message makes the signature share 1", () => {
      // Both have cube roots of 1.
      const [p, q] = [primeAbove(3n << 510n, 3n), primeAbove(7n << 509n, 3n)];
      const dealing = dealt({ p, q, publicExponent: 65537n }, [5, 3], "roots");
      const factors = { ...dealing, p, q };
      const root = byFactors(factors, elementOf(p, 3n), elementOf(q, 3n));
      const message = numberToBytes(root, 128);
      const [share] = sharesOf(dealing, message) as [SignatureShare];
      expect(share.value).to.equal(1n);
      const proof = dealing.signers[0]?.prove(message, context) ?? new Uint8Array();
      expect(verifyShareProof(dealing.group, message, share, proof, context)).to.equal(true);
    });

    it("does not let the attacker frame an honest party, which can still prove its share", () => {
      // v is of order 1009 modulo p. A share that is off by a multiple of v's order fits its v_i, and signs wrongly.
      const [p, q] = [primeAbove(3n << 510n, 1009n), primeAbove(7n << 509n, 3n)];
      const honest = dealt({ p, q, publicExponent: 65537n }, [5, 3], "framed");
      const base = byFactors({ ...honest, p, q }, elementOf(p, 1009n), 4n);
      const secrets = honest.shares.map(({ secret }) => secret);
      const { group, shares } = withRecord(
        honest.group,
        (party) => (secrets[party - 1] ?? 0n) - (party === 1 ? 1009n * (q - 1n) : 0n),
        base,
      );
      const record = parseGroupKey(groupKeyBytes(group), "integers");
      expect(verifyGroupKey(record)).to.equal(true);
      expect(shares.every((one) => verifyKeyShare(record, one))).to.equal(true);

      const message = numberToBytes(group.modulus / 5n, 128);
      const signers = shares.map((one) => new ShareSigner(record, one));
      const given = sharesOf({ ...honest, group: record, signers }, message);
      const judged = findQuorum(record, message, given);
      expect([judged?.culprits, judged?.suspects]).to.deep.equal([[], [1]]);
      const [own] = given as [SignatureShare];
      const proof = signers[0]?.prove(message, context) ?? new Uint8Array();
      expect(verifyShareProof(record, message, own, proof, context)).to.equal(true);
    });
  });

  describe("when a key is imported, refuses", () => {
    const good = { ...ordinaryPrimes(2048), publicExponent: 65537n };
    const options = { parties: 5, leastBits: 2048 };
    const wrong: [string, Partial<RsaPrivateKey>, string][] = [
      ["a prime that is none", { p: good.p + 2n }, "one of its factors is not prime"],
      ["a prime twice", { q: good.p }, "too close"],
      ["close primes", { q: primeAbove(good.p, 1n) }, "too close"],
      ["an odd size", { q: good.q >> 3n }, "has 2045 bits, fewer than 2048"],
      [
        "too few bits",
        { p: good.p >> 513n, q: good.q >> 512n },
        "supported sizes are 1024 to 4096",
      ],
      ["an exponent for two parties", { publicExponent: 3n }, "at most 2 nodes can sign"],
      ["an even exponent", { publicExponent: 65536n }, "its public exponent is invalid"],
      ["exponent 1", { publicExponent: 1n }, "its public exponent is invalid"],
    ];
    for (const [name, change, text] of wrong) {
      it(name, () => {
        expect(() => requireDealable({ ...good, ...change }, options)).to.throw(text);
      });
    }

    it("a short key, unless short keys are allowed", () => {
      const short = { ...ordinaryPrimes(1280), publicExponent: 65537n };
      expectCode(() => requireDealable(short, options), "ERR_UNSUPPORTED_MECHANISM");
      requireDealable(short, { parties: 5, leastBits: 1024 });
    });

    it("a key with the weak primes of a ROCA-affected chip", () => {
      let product = 2n;
      for (let prime = 3n; prime <= 167n; prime += 2n) if (isPrime(prime)) product *= prime;
      const chosen = (power: bigint, above: bigint): bigint => {
        let prime = above - (above % product) + modPow(65537n, power, product);
        while (!isPrime(prime)) prime += product;
        return prime;
      };
      const [p, q] = [chosen(123n, 3n << 1022n), chosen(456n, 7n << 1021n)];
      const key = { p, q, publicExponent: 65537n };
      expect(() => requireDealable(key, options)).to.throw("CVE-2017-15361");
    });

    it("neither a valid key with ordinary primes nor one with safe primes", () => {
      requireDealable(good, options);
      requireDealable({ ...testPrimes(2048), publicExponent: 65537n }, options);
    });
  });
});

function isPrime(number: bigint): boolean {
  return checkPrimeSync(number);
}

/** The next prime that is 1 modulo `divisor`. */
function primeAbove(number: bigint, divisor: bigint): bigint {
  let prime = number - (number % (2n * divisor)) + 2n * divisor + 1n;
  while (!isPrime(prime)) prime += 2n * divisor;
  return prime;
}

/** A number of this prime order modulo `prime`. */
function elementOf(prime: bigint, order: bigint): bigint {
  for (let base = 2n; ; base++) {
    const found = modPow(base, (prime - 1n) / order, prime);
    if (found !== 1n) return found;
  }
}
