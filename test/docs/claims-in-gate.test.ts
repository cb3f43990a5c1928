import { expect } from "chai";
import { testFilesAt } from "../runner/files.js";
import { tierOf } from "../runner/tiers.js";
import { succeed } from "../support/run.js";
import { readSections, withoutBackticks, type Citation } from "./security-claims.js";

describe('the test tier "gate"', () => {
  it("runs at least one test for every security claim that cites tests", async () => {
    const claims = readSections()
      .flatMap((section) => section.claims)
      .map(({ text, citations }) => ({
        text,
        tests: citations.filter(({ file }) => file.endsWith(".test.ts")),
      }))
      .filter(({ tests }) => tests.length > 0);
    const files = new Set(
      claims.flatMap(({ tests }) => tests.flatMap(({ file }) => testFilesAt(file))),
    );
    const listing = ["node_modules/mocha/bin/mocha.js", "--dry-run", "--reporter", "json"];
    const env = { ...process.env, SLOW: "", THSM_TEST_TIER: "gate" };
    const { stdout } = await succeed(process.execPath, [...listing, ...files], { env });
    const defined = (JSON.parse(stdout.toString()) as { tests: { fullTitle: string }[] }).tests;

    const isLeftOut = ({ file, text }: Citation): boolean => {
      // A citation can also be a row of a table inside a test.
      const cited = defined.filter(({ fullTitle }) => withoutBackticks(fullTitle).includes(text));
      const isSkipped =
        cited.length > 0 && cited.every((one) => one.fullTitle.includes("test:all"));
      return isSkipped || tierOf(file) === "all";
    };
    expect(claims.length).to.be.above(150);
    expect(
      claims.filter(({ tests }) => tests.every(isLeftOut)).map(({ text }) => text),
    ).to.deep.equal([]);
  });
});
