import { expect } from "chai";
import { allScenarios, limitMsFor } from "./batches.js";
import { passing } from "./passing.js";

describe("the simulator's scenarios", () => {
  it("find no invariant violation where a key depends on a single safety check", async () => {
    const summary = await passing(allScenarios);
    expect(summary.reached).to.include.keys(
      "store recovered",
      "hostile holders replaced",
      "unlisted dealer refused",
      "listed dealer served",
      "erased after a restore",
      "dealings forgotten",
    );
  }).timeout(limitMsFor(49));
});
