/** @module What any CI reads of a run of the tests: the plain line and the exit code, which must agree. */
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { run } from "./run.js";

const mocha = fileURLToPath(new URL("../../../node_modules/mocha/bin/mocha.js", import.meta.url));
const file = (name: string): string => fileURLToPath(new URL(`../${name}`, import.meta.url));

describe("a run of the tests", () => {
  // Side by side, mocha looks at each file alone: with `fail-zero` it counted such a file as a failure.
  it("succeeds, and counts a suite that needs SLOW=1 as skipped", async function () {
    this.timeout(60_000);
    const files = [file("system/members/knot-replace.test.js"), file("node/rate-limits.test.js")];
    const { SLOW: _, ...env } = process.env;
    const parameters = [mocha, "--parallel", "--jobs", "2", ...files];
    const { code, text } = await run(process.execPath, parameters, { env });
    expect(text.trimEnd()).to.match(/\n[1-9]\d* passed, 0 failed, 1 skipped$/);
    expect(text).to.include("\nskipped 1: needs SLOW=1\n");
    expect(code, text).to.equal(0);
  });
});
