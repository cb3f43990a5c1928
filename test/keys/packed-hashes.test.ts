import { hash } from "node:crypto";
import { expect } from "chai";
import { addHash, hasHash, type PackedHashes } from "../../src/keys/packed-hashes.js";

describe("a set of hashes that is packed into strings to save memory", () => {
  it("holds exactly the added hashes, in a bounded number of strings", () => {
    const all = Array.from({ length: 4000 }, (_, i) => hash("sha256", String(i)));
    const added = all.slice(0, 2000);
    const set: PackedHashes = new Map();
    expect([...added, ...added].filter((one) => addHash(set, one))).to.deep.equal(added);
    expect(all.filter((one) => hasHash(set, one))).to.deep.equal(added);
    expect(set.size).to.be.at.most(256);
  });

  it("keeps its strings short even if all hashes have the same prefix", () => {
    const all = Array.from({ length: 4000 }, (_, i) => `000${hash("sha256", String(i)).slice(3)}`);
    const set: PackedHashes = new Map();
    expect([...all, ...all].filter((one) => addHash(set, one))).to.deep.equal(all);
    expect(Math.max(...[...set.values()].map(({ length }) => length))).to.be.below(5000);
  });

  it("does not match a part of a hash, or adjacent parts of two hashes", () => {
    const set: PackedHashes = new Map();
    for (const one of ["aa01aa02", "aa03aa04"]) addHash(set, one);
    expect(["aa01", "aa02", "aa02aa03"].filter((one) => hasHash(set, one))).to.deep.equal([]);
  });
});
