import { expect } from "chai";
import { allScenarios, limitMsFor } from "./batches.js";
import { passing } from "./passing.js";

describe("the cluster simulator's scripted scenarios", () => {
  it("find no invariant violation in situations where only one safety check protects a key", async () => {
    const summary = await passing(allScenarios);
    expect(summary.reached).to.include.keys(
      "store recovered",
      "hostile holders replaced",
      "unlisted dealer refused",
      "listed dealer served",
      "erased after a restore",
      "dealings forgotten",
      "forged shares proved",
      "latecomer impersonated",
    );
  }).timeout(limitMsFor(63));
});
