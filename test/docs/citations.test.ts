/**
 * @module test/security-tests.md cites tests and code. This checks that the cited text exists. It cannot check that a
 * cited test supports the claim.
 */
import { existsSync, readFileSync } from "node:fs";
import { expect } from "chai";
import { aims, harmful, harmless } from "../support/lies.js";
import { readSections, withoutBackticks, type Citation } from "./security-claims.js";

const read = (file: string): string => readFileSync(file, "utf8");

/** The broker's tests compose their titles at run time. */
const composed = Object.keys(aims).flatMap((aim) => [
  ...Object.keys(harmless).map(
    (lie) => `does not stop signing by tampering with ${aim}: each ${lie}`,
  ),
  ...Object.keys(harmful).map(
    (lie) => `causes no wrong signature or unexpected error by tampering with ${aim}: each ${lie}`,
  ),
]);

function exists({ file, text }: Citation): boolean {
  return (
    existsSync(file) && (composed.includes(text) || withoutBackticks(read(file)).includes(text))
  );
}

describe("the pages that cite tests", () => {
  it("cite an existing test or piece of code for every entry", () => {
    const claims = readSections().flatMap((section) => section.claims);
    expect(claims.length).to.be.above(150);
    expect(claims.filter(({ citations }) => citations.length === 0)).to.deep.equal([]);
    const missing = claims.flatMap(({ citations }) => citations).filter((one) => !exists(one));
    expect(missing).to.deep.equal([]);
  });

  it("cover every section of the threat model that promises something", () => {
    const promised = [...read("docs/security/threat-model.md").matchAll(/^## (.+)$/gm)]
      .map(([, title]) => title)
      .filter((title) => title !== "Summary" && title !== "Out of scope");
    const covered = readSections().filter(({ claims }) => claims.length > 0);
    expect(covered.map(({ title }) => title)).to.include.members(promised);
  });
});
