import { existsSync, readdirSync } from "node:fs";
import { expect } from "chai";
import { testFilesAt } from "./files.js";
import { filesOfTier, lists } from "./tiers.js";

describe("the test tiers in tiers.toml", () => {
  const files = testFilesAt("test");

  it("list only files that exist", () => {
    const listed = Object.values(lists).flat();
    expect(listed.filter((name) => !existsSync(`test/${name}.test.ts`))).to.deep.equal([]);
  });

  it("each include the previous tier, and the last tier has every test file", () => {
    const gate = filesOfTier(files, "gate", false);
    expect(gate).to.include.members(filesOfTier(files, "quick", false));
    expect(filesOfTier(files, "all", false)).to.have.members(files);
    expect(filesOfTier(files, "gate", true)).to.have.members(files);
  });

  it("give each folder of src/ quick tests of its own", () => {
    const quick = filesOfTier(files, "quick", false);
    const without = readdirSync("src", { withFileTypes: true })
      .flatMap((entry) => (entry.isDirectory() ? entry.name : []))
      .filter((folder) => !quick.some((file) => file.startsWith(`dist/test/${folder}/`)));
    expect(without).to.deep.equal([]);
  });
});
