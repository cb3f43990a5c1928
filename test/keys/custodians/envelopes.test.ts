/** @module Restores keys from stored envelopes, and from envelopes with a shifted RSA share. */
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { readBackupFile } from "../../../src/keys/custodians/joint-backup.js";
import { canOpenFile, openFile } from "../../../src/keys/custodians/parts.js";
import { privateKeyBytes, shoupIntegers } from "../../../src/scheme/rsa/shoup-integers.js";
import { expectSigns, heldOf, jointOf, must, refresh, run } from "../../scheme/joint-parties.js";
import { testPrimes } from "../../support/keys.js";
import { fixture } from "../../support/steps.js";
import { subsets } from "../../../src/scheme/math/subsets.js";
import { custodiansOf, envelopeHashesOf, jointFileOf, partsOf } from "./joint-files.js";

describe("a backup file in format version 2", function () {
  this.timeout(120_000);
  const { seeds, backups } = JSON.parse(
    readFileSync(new URL("../../../../test/vectors/backup-v2.json", import.meta.url), "utf8"),
  ) as {
    seeds: Record<string, string>;
    backups: { scheme: string; file: object; hashes: unknown; privateKey: string }[];
  };

  for (const { scheme, file: stored, hashes, privateKey } of backups) {
    it(`of scheme ${scheme} still opens for any two custodians`, async () => {
      const bytes = Buffer.from(JSON.stringify(stored));
      const file = readBackupFile(bytes);
      expect(envelopeHashesOf(bytes)).to.deep.equal(hashes);
      for (const pair of subsets(await custodiansOf(seeds), 2)) {
        const opened = await openFile(file, await partsOf(file, pair));
        expect(Buffer.from(opened).toString("hex")).to.equal(privateKey);
      }
    });
  }
});

describe("a backup in which a node added φ(N) to its share of an imported RSA key", function () {
  this.timeout(120_000);
  const shifted = fixture(async () => {
    const { p, q } = testPrimes(1024);
    const first = heldOf(
      shoupIntegers.deal(privateKeyBytes({ p, q, publicExponent: 65537n }), 5, 3),
    );
    const joint = jointOf(first.key);
    const { key, shares } = await run(joint, refresh(first), first);
    // A serialized share ends with its secret, big-endian.
    const hex = Buffer.from(must(shares.get(1))).toString("hex");
    const sum = BigInt(`0x${hex}`) + (p - 1n) * (q - 1n);
    const share = Buffer.from(sum.toString(16).padStart(hex.length, "0"), "hex");
    expect(await joint.isBackupOf(key, 1, share)).to.equal(true);
    return { key, shares: new Map(shares).set(1, share) };
  });

  async function withEnvelopes(count: number) {
    const { key, shares } = await shifted();
    const file = readBackupFile(
      await jointFileOf({ key, shares: new Map([...shares].slice(0, count)) }),
    );
    return { key, file, parts: await partsOf(file, await custodiansOf()) };
  }

  for (const count of [3, 4])
    it(`restores the key from ${count} envelopes`, async () => {
      const { key, file, parts } = await withEnvelopes(count);
      expect(await canOpenFile(file, parts)).to.equal(true);
      await expectSigns(heldOf(shoupIntegers.deal(await openFile(file, parts), 3, 2)), key);
    });
});
