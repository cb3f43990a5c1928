import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../../src/base/package.js";
import { installed, needs } from "../../support/needs.js";
import { run } from "../../support/run.js";
import { findProgram } from "../../../src/base/process/find-program.js";

needs(installed("actionlint")).describe("the GitHub Actions workflow", () => {
  it("passes actionlint", async () => {
    const workflow = join(packageFolder, ".github/workflows/test.yml");
    const { code, text } = await run(findProgram("actionlint")!, [workflow]);
    expect(code, text).to.equal(0);
  });
});
