import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { transform } from "esbuild";
import { gate, needs, slow } from "../support/needs.js";
import { allSeedsOf, limitMsFor } from "./batches.js";
import { batchesFor, firstCatch } from "./mutation-trial.js";
import { mutated, mutations, urlOf } from "./mutations.js";

describe("the simulator's mutations", () => {
  for (const [name, { edits }] of Object.entries(mutations)) {
    it(`still applies to the code: ${name}`, async () => {
      for (const edit of edits) await transform(mutated(await readFile(urlOf(edit), "utf8"), edit));
    });
  }

  it("refuses a pattern that is missing or ambiguous", () => {
    for (const source of ["", "check(); check();"]) {
      expect(() => mutated(source, ["x.js", "check()", ""])).to.throw("update mutations.ts");
    }
  });

  it("tries first only seeds that the gate runs", () => {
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
    .it("are all caught by the runs of the gate", async () => {
      const command = fileURLToPath(new URL("mutate.js", import.meta.url));
      const failure = await new Promise((resolve) => {
        execFile(process.execPath, [command], (error, out, err) => resolve(error && out + err));
      });
      expect(failure).to.equal(null, String(failure));
    })
    .timeout(3_600_000);
});
