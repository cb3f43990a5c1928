/**
 * @module docs/held.md and docs/attacks.md cite tests and code. This checks that the cited text exists. It cannot
 * check that a cited test supports the claim.
 */
import { expect } from "chai";
import { existsSync, readFileSync } from "node:fs";
import { aims, harmful, harmless } from "../support/lies.js";

const read = (file: string): string => readFileSync(file, "utf8");
const sections = (file: string): string[] =>
  [...read(file).matchAll(/^## (.+)$/gm)].map(([, title = ""]) => title);

/** The broker's tests compose their titles at run time. */
const composed = Object.keys(aims).flatMap((aim) => [
  ...Object.keys(harmless).map((lie) => `${aim}: each ${lie}, and signing goes on`),
  ...Object.keys(harmful).map((lie) => `${aim}: each ${lie}, and nothing wrong comes of it`),
]);

describe("the pages that cite tests", () => {
  it("cite an existing test or piece of code for every entry", () => {
    for (const page of ["docs/held.md", "docs/attacks.md"]) {
      const entries = [...read(page).matchAll(/^- .+\n {2}`([^`]+)`: (.+)$/gm)];
      expect(entries, page).to.have.lengthOf(read(page).match(/^- /gm)?.length ?? -1);
      expect(entries.length, page).to.be.above(40);
      const missing = entries.filter(
        ([, file = "", text = ""]) =>
          !existsSync(file) || !(composed.includes(text) || read(file).includes(text)),
      );
      expect(missing.map(([entry]) => entry)).to.deep.equal([]);
    }
  });

  it("cover every section of the threat model that promises something", () => {
    const promised = sections("docs/threat-model.md").filter((one) => one !== "Out of scope");
    expect(sections("docs/held.md")).to.include.members(promised);
  });
});
