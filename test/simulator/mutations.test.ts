import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { transform } from "esbuild";
import { gate, needs, slow } from "../support/needs.js";
import { allSeedsOf, limitMsFor } from "./batches.js";
import { batchesFor, firstCatch } from "./mutation-trial.js";
import { mutated, mutations, urlOf } from "./mutations.js";

describe("mutation testing, which plants bugs for the cluster simulator to find,", () => {
  for (const [name, { edits }] of Object.entries(mutations)) {
    it(`can still apply this mutation to the code: ${name}`, async () => {
      for (const edit of edits) await transform(mutated(await readFile(urlOf(edit), "utf8"), edit));
    });
  }

  it("refuses a mutation whose search pattern is missing from the code or ambiguous", () => {
    for (const source of ["", "check(); check();"]) {
      expect(() => mutated(source, ["x.js", "check()", ""])).to.throw("update mutations.ts");
    }
  });

  it("starts each mutation only with seeds that the regular test run also uses", () => {
    const seeds = allSeedsOf("gate");
    const first = Object.values(mutations).map(({ caughtBy }) => caughtBy);
    expect(seeds).to.include.members(first.filter((one) => typeof one === "number"));
  });

  needs(gate)
    .it("distinguishes a detected mutation from an undetected one", async () => {
      const name = "key log sync before erasure";
      const [promising = []] = batchesFor(name);
      expect(await firstCatch(name, [["--scenarios", "wrong record"]])).to.equal(undefined);
      expect(await firstCatch(name, [promising])).to.include({ invariant: "recovery" });
    })
    .timeout(limitMsFor(20));

  needs(slow)
    .it("detects every mutation with the simulations of the regular test run", async () => {
      const command = fileURLToPath(new URL("mutate.js", import.meta.url));
      const failure = await new Promise((resolve) => {
        execFile(process.execPath, [command], (error, out, err) => resolve(error && out + err));
      });
      expect(failure).to.equal(null, String(failure));
    })
    .timeout(3_600_000);
});
