/** @module The addon's elliptic arithmetic against the reference code and libsodium, and its handles. */
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { setImmediate } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { Worker } from "node:worker_threads";
import { expect } from "chai";
import { prepareInBackground } from "../../../src/client/signing/background.js";
import { decrypt, encrypt, shake } from "../../../src/base/native/symmetric.js";
import { loadElliptic, Status } from "../../../src/base/native/elliptic.js";
import { eraseSecret, holdSecret, revealSecret } from "../../../src/base/native/secrets.js";
import { ecdsaCurves, p256 } from "../../../src/scheme/ecdsa/curves.js";
import { excludedSets } from "../../../src/scheme/ecdsa/group.js";
import { ellipticGroupOf } from "../../../src/scheme/ecdsa/joint.js";
import { arithmeticOf, nativeEcdsa, passesSelfTest } from "../../../src/scheme/ecdsa/native.js";
import { referenceArithmetic } from "../../scheme/native/ecdsa-reference.js";
import { challenge, hash, scalarOf } from "../../../src/scheme/frost/attempt.js";
import { basePoint, groupOrder } from "../../../src/scheme/frost/edwards.js";
import { edwardsGroup } from "../../../src/scheme/frost/arithmetic.js";
import { nativeEdwards } from "../../../src/scheme/frost/native.js";
import { referenceEdwards } from "../../scheme/native/frost-reference.js";
import { QuorumTracker } from "../../../src/scheme/index.js";
import { concatBytes, splitBytes } from "../../../src/scheme/math/bytes.js";
import { findInMemory } from "../../support/process-memory.js";
import { Chance } from "../../support/random.js";
import { replacements } from "../../support/replace.js";
import { isSlow } from "../../support/slow.js";
import { must } from "../../scheme/joint-parties.js";
import { answered, combined, ellipticNames, type Answered } from "../../scheme/native/signing.js";
import { expectCode, fromHex, mutated, toHex } from "../../scheme/support.js";

const chance = new Chance("native arithmetic");
const runs = isSlow ? 20_000 : 100;
/** A point of order 8. */
const torsion = fromHex("c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a");

/** Runs of zeros and ones provoke the carries that random numbers never do. */
function awkward(length: number): Uint8Array {
  const word = () => chance.pick([Buffer.alloc(4), Buffer.alloc(4, 255), chance.bytes(4)]);
  return concatBytes(Array.from({ length: length / 4 }, word));
}

/** Returns the common result, which is the kind of error if both throw. */
function expectSame<T>(both: readonly T[], call: (one: T) => unknown): unknown {
  const [native, reference] = both.map((one) => {
    try {
      return call(one);
    } catch (error) {
      return error instanceof RangeError ? "out of range" : String(error);
    }
  });
  expect(native).to.deep.equal(reference);
  return native;
}

function trackerOf({ key, messages, attempt, answers }: Answered): QuorumTracker {
  const tracker = new QuorumTracker(key, messages);
  for (const [i, party] of attempt.parties.entries())
    tracker.add(party, { hash: "", shares: must(answers[i]) }, attempt);
  return tracker;
}

describe("the native addon for elliptic curve arithmetic", function () {
  this.timeout(isSlow ? 0 : 120_000);
  const replace = replacements();
  const sodium = referenceEdwards();

  for (const curve of [undefined, ...ecdsaCurves]) {
    const group = curve === undefined ? edwardsGroup : ellipticGroupOf(curve);
    it(`computes with ${group.name} scalars as the reference implementation does`, () => {
      const native = must(curve === undefined ? nativeEdwards() : nativeEcdsa(curve));
      const both = [native, curve === undefined ? sodium : referenceArithmetic(curve)];
      const { order, scalarLength } = group;
      const edges = [0n, 1n, 8n, 2n ** 252n, order - 1n, order, order + 1n].map((one) =>
        group.scalarOf(one),
      );
      const scalars = [...edges, ...Array.from({ length: runs }, () => awkward(scalarLength))];
      const reduced = scalars.map((one) => group.scalarOf(group.numberOf(one) % order));
      for (const scalar of scalars) {
        const [a, b, c] = [chance.pick(reduced), chance.pick(reduced), chance.pick(reduced)];
        const long = concatBytes([scalar, chance.pick(scalars)]);
        expectSame(both, (one) => [
          one.isReduced(scalar),
          one.reduce(long),
          one.multiplyAdd(a, b, c),
        ]);
        for (const factor of [scalar, a]) expectSame(both, (one) => one.multiplyBase(factor));
      }
    });
  }

  for (const curve of ecdsaCurves) {
    const both = () => [must(nativeEcdsa(curve)), referenceArithmetic(curve)];
    const scalar = () => arithmeticOf(curve).reduce(chance.bytes(2 * curve.numberLength));
    const point = () => arithmeticOf(curve).multiplyBase(scalar());

    it(`expects the reference implementation's ${curve.name} signature share in its self-test`, () => {
      expect(passesSelfTest(referenceArithmetic(curve), curve)).to.equal(true);
    });

    it(`computes the same ${curve.name} signature shares as the reference implementation, for every number of nodes and every party`, () => {
      for (let parties = 3; parties <= 9; parties++) {
        for (let degree = 1; 2 * degree < parties; degree++) {
          for (let party = 1; party <= parties; party++) {
            const excluded = excludedSets(degree, parties).filter((set) => !set.includes(party));
            const subsetKeys = holdSecret(chance.bytes(32 * excluded.length));
            const derivation = {
              party,
              excluded,
              subsetKeys,
              context: chance.bytes(32),
              names: chance.bytes(30),
            };
            const points = expectSame(both(), (one) => one.commit(derivation)) as Uint8Array;
            const inputs = {
              scalar: scalar(),
              scale: 1 + chance.below(40_320),
              messages: concatBytes([scalar(), scalar()]),
              points,
            };
            expect(expectSame(both(), (one) => one.answer(derivation, inputs))).to.have.length(
              6 * curve.numberLength,
            );
            const damaged = { ...inputs, points: mutated(points, chance.below(points.length), 1) };
            expect(expectSame(both(), (one) => one.answer(derivation, damaged))).to.equal(
              undefined,
            );
            expectSame(both(), (one) =>
              one.macs(subsetKeys, excluded.length, Buffer.from("any text")),
            );
          }
        }
      }
    });

    it(`adds ${curve.name} points as the reference does, also equal, opposite and invalid ones`, () => {
      const [a, b] = [point(), point()];
      const others = [a, b, mutated(b, 3, 1), a.map(() => 0), a.map(() => 255)];
      const points = [concatBytes(others.map(() => a)), concatBytes(others)];
      const found = ["1,1", "3,-3", "2147483647,-40320", "2,-1 -1,2", "1,0"].map((text) => {
        const rows = text.split(" ").map((row) => row.split(",").map(Number));
        const sums = expectSame(both(), (one) => one.commonSums(points, rows)) as unknown[];
        return sums.map((sum) => Number(sum !== undefined)).join("");
      });
      expect(found).to.deep.equal(["11000", "01000", "11000", "10000", "11000"]);
    });

    it(`verifies ${curve.name} signatures as the reference does`, async () => {
      const signed = await answered(curve.algorithm, 5);
      const all = combined(signed).map((one) => must(one));
      all[1] = mutated(must(all[1]), 40, 1);
      all[2]?.fill(0, curve.numberLength);
      all[3]?.fill(255, 0, curve.numberLength);
      const batch = {
        publicKey: must(signed.key.point).subarray(1),
        messages: concatBytes(signed.messages),
        signatures: concatBytes(all),
      };
      expect(expectSame(both(), (one) => one.verify(batch))).to.deep.equal([
        true,
        false,
        false,
        false,
        true,
      ]);
    });
  }

  it("verifies with the right P-256 key's precomputed table while many keys displace each other from the cache", async () => {
    const all = await Promise.all(Array.from({ length: 10 }, () => answered("p256", 2)));
    // The first message of each key is 0.
    const messages = concatBytes(all.flatMap((one) => one.messages));
    const signatures = concatBytes(all.flatMap(combined).map((one) => must(one)));
    const arithmetic = arithmeticOf(p256);
    for (const owner of [...all.keys(), 8, 0]) {
      const publicKey = must(all[owner]?.key.point).subarray(1);
      const [, valid] = await Promise.all([
        arithmetic.verifyInBackground({
          publicKey,
          messages: new Uint8Array(2048 * 32),
          signatures: new Uint8Array(2048 * 64),
        }),
        arithmetic.verifyInBackground({ publicKey, messages, signatures }),
      ]);
      expect(valid).to.deep.equal(all.flatMap((_, i) => [i === owner, i === owner]));
      expect(arithmetic.verify({ publicKey, messages, signatures })).to.deep.equal(valid);
    }
  });

  it("is not used for ECDSA if it fails its self-test", () => {
    const addon = must(loadElliptic());
    const run = addon.run.bind(addon);
    replace.value(addon, "run", (...call: Parameters<typeof run>) => {
      const status = run(...call);
      if (call[0] === "answer") call[2].reverse();
      return status;
    });
    expect(nativeEcdsa({ ...p256 })).to.equal(undefined);
  });

  it("accepts exactly the Ed25519 commitments that libsodium accepts, and gives the same answers", () => {
    const both = [must(nativeEdwards()), sodium];
    const secret = sodium.reduce(chance.bytes(64));
    const group = {
      publicKey: basePoint,
      verificationKeys: [basePoint, sodium.multiplyBase(secret)],
      threshold: 3,
      parties: 5,
    };
    const isAccepted = (point: Uint8Array): boolean => {
      const seeds = chance.bytes(64);
      const own = expectSame(both, (one) => one.commit(secret, seeds)) as Uint8Array;
      const commitments = [[own, own, concatBytes(chance.shuffled([point, basePoint]))]];
      const request = {
        group,
        party: 2,
        signers: [1, 2, 5],
        messages: [chance.bytes(chance.below(300))],
        commitments,
      };
      return expectSame(both, (one) => one.answer(secret, seeds, request)) instanceof Uint8Array;
    };
    for (let run = 0; run < runs / 4; run++) {
      // The first run covers all points of small order.
      let point = run === 0 ? scalarOf(1n) : sodium.multiplyBase(sodium.reduce(chance.bytes(64)));
      for (let coset = 0; coset < 8; coset++, point = sodium.add(point, torsion)) {
        expect(isAccepted(point)).to.equal(run > 0 && coset === 0);
        expect(isAccepted(mutated(point, 31, 128))).to.equal(run > 0 && coset === 0);
        isAccepted(awkward(32));
      }
    }
    for (let below = 1n; below <= 19n; below++)
      expect(isAccepted(scalarOf(2n ** 255n - below))).to.equal(false);
  });

  it("accepts no Ed25519 batch with errors that cancel, a torsion component or an unreduced s", () => {
    const [publicKey, message] = [basePoint, Buffer.from("text")];
    const signature = (nonce: bigint, error = 0n, shift = scalarOf(1n)): Uint8Array => {
      const point = sodium.add(sodium.multiplyBase(scalarOf(nonce)), shift);
      return concatBytes([
        point,
        scalarOf(((nonce + challenge({ publicKey }, point, message)) % groupOrder) + error),
      ]);
    };
    const areValid = (...signatures: Uint8Array[]): boolean =>
      must(nativeEdwards()).areAllValid({ publicKey, messages: [message, message], signatures });
    expect(areValid(signature(5n), signature(6n))).to.equal(true);
    expect(areValid(signature(5n, 1n), signature(6n, -1n))).to.equal(false);
    expect(areValid(signature(5n), signature(6n, groupOrder))).to.equal(false);
    expect(areValid(signature(5n), new Uint8Array())).to.equal(false);
    // Without the subgroup check, one random factor in eight would hide it.
    for (let run = 0; run < 100; run++)
      expect(areValid(signature(5n), signature(6n, 0n, torsion))).to.equal(false);
  });

  for (const algorithm of ellipticNames) {
    it(`verifies a ${algorithm} batch on other threads, and releases nothing if one share is wrong`, async () => {
      const signed = await answered(algorithm, 33);
      const { key, answers } = signed;
      const prepared = async (): Promise<QuorumTracker> => {
        const tracker = trackerOf(signed);
        await must(tracker.prepare());
        return tracker;
      };
      const expected = combined(signed);
      replace.value(key, "combineAll", () => expect.fail("the main thread combined"));
      expect((await prepared()).tryCombine()?.signatures).to.deep.equal(expected);
      replace.restore();
      answers[1]?.push(mutated(must(answers[1].pop()), 55, 1));
      expect((await prepared()).tryCombine()).to.equal(undefined);
      expect(combined(signed)).to.deep.equal(expected.with(32, undefined));
    });
  }

  it("verifies on the main thread while the other threads are blocked", async () => {
    const signed = await answered("p256", 20);
    const unblocked = new AbortController();
    replace.value(must(loadElliptic()), "runInBackground", () =>
      once(unblocked.signal, "abort").then(() => Status.failed),
    );
    const tracker = trackerOf(signed);
    await must(prepareInBackground(tracker));
    expect(tracker.tryCombine()?.signatures).to.have.length(20);
    expect(prepareInBackground(trackerOf(signed))).to.equal(undefined);
    unblocked.abort();
    replace.restore();
    await setImmediate();
    await must(prepareInBackground(trackerOf(signed)));
  });

  it("leaves no Ed25519 nonce in memory after an answer", async () => {
    const child = spawn(process.execPath, [
      fileURLToPath(new URL("../../scheme/native/one-answer.js", import.meta.url)),
    ]);
    try {
      const state = fromHex(String(await once(child.stdout, "data")).trim());
      const drawn = state.subarray(128).map((byte) => ~byte);
      const digests = splitBytes(state.subarray(0, 64), 32).map((seed) =>
        hash("nonce", seed, scalarOf(1n)),
      );
      const nonces = digests.map((digest) => sodium.reduce(digest));
      expect(toHex(concatBytes(nonces.map((one) => sodium.multiplyBase(one))))).to.equal(
        toHex(state.subarray(64, 128)),
      );
      const montgomery = nonces.map((one) => sodium.reduce(concatBytes([new Uint8Array(32), one])));
      const secrets = Object.fromEntries([drawn, ...digests, ...nonces, ...montgomery].entries());
      const found = findInMemory(must(child.pid), { ...secrets, control: state });
      expect([...new Set(found.map(({ name }) => name))]).to.deep.equal(["control"]);
    } finally {
      child.kill();
    }
  });

  it("encrypts, decrypts and hashes as Node.js does", () => {
    const parameters = {
      key: chance.bytes(32),
      nonce: chance.bytes(12),
      associated: chance.bytes(50),
    };
    const plain = Uint8Array.from(chance.bytes(166));
    const sealed = encrypt(parameters, plain);
    const digest = createHash("shake256", { outputLength: 200 }).update(plain).update(sealed);
    expect(toHex(shake(200, plain, sealed))).to.equal(digest.digest("hex"));
    for (const isNative of [true, false]) {
      if (!isNative) replace.value(must(loadElliptic()), "run", () => Status.failed);
      expect([encrypt(parameters, plain), decrypt(parameters, sealed)]).to.deep.equal([
        sealed,
        plain,
      ]);
      for (const at of [0, 181])
        expect(() => decrypt(parameters, mutated(sealed, at, 1))).to.throw();
    }
  });
});

describe("a handle to a secret in the native addon", () => {
  it("never refers to another secret after its own secret is erased", () => {
    const first = holdSecret(Buffer.alloc(32, 1));
    eraseSecret(first);
    const later = Array.from({ length: 5000 }, (_, i) => holdSecret(scalarOf(BigInt(i))));
    eraseSecret(first);
    expect(revealSecret(first)).to.have.length(0);
    expectCode(() => arithmeticOf(p256).multiplyBase(first), "ERR_KEY_NOT_ACTIVE");
    expect(later.map(revealSecret)).to.deep.equal(later.map((_, i) => scalarOf(BigInt(i))));
    for (const one of later) eraseSecret(one);
  });

  it("is valid in other threads, and is erased when its own thread is killed", async () => {
    const own = holdSecret(Uint8Array.of(1, 2, 3));
    const module = new URL("../../../src/base/native/secrets.js", import.meta.url).href;
    const script = `import("${module}").then((m) => {
      require("node:worker_threads").parentPort.postMessage(m.holdSecret(m.revealSecret(${Number(own)})));
      setInterval(() => {}, 1000);
    })`;
    const worker = new Worker(script, { eval: true });
    const [theirs] = await once(worker, "message");
    const before = revealSecret(theirs);
    await worker.terminate();
    expect([before, revealSecret(theirs), revealSecret(own)].map(toHex)).to.deep.equal([
      "010203",
      "",
      "010203",
    ]);
  });
});
