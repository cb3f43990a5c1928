import { hash } from "node:crypto";
import { expect } from "chai";
import { addHash, hasHash, type PackedHashes } from "../../src/keys/packed-hashes.js";

describe("packed hashes", () => {
  it("hold exactly what was added, in a bounded number of strings", () => {
    const all = Array.from({ length: 4000 }, (_, i) => hash("sha256", String(i)));
    const added = all.slice(0, 2000);
    const set: PackedHashes = new Map();
    expect([...added, ...added].filter((one) => addHash(set, one))).to.deep.equal(added);
    expect(all.filter((one) => hasHash(set, one))).to.deep.equal(added);
    expect(set.size).to.be.at.most(256);
  });

  it("keep their strings short if all hashes start alike", () => {
    const all = Array.from({ length: 4000 }, (_, i) => `000${hash("sha256", String(i)).slice(3)}`);
    const set: PackedHashes = new Map();
    expect([...all, ...all].filter((one) => addHash(set, one))).to.deep.equal(all);
    expect(Math.max(...[...set.values()].map(({ length }) => length))).to.be.below(5000);
  });

  it("do not match a part of a hash, or parts of two", () => {
    const set: PackedHashes = new Map();
    for (const one of ["aa01aa02", "aa03aa04"]) addHash(set, one);
    expect(["aa01", "aa02", "aa02aa03"].filter((one) => hasHash(set, one))).to.deep.equal([]);
  });
});
