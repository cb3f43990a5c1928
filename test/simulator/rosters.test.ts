import { expect } from "chai";
import { gate, needs } from "../support/needs.js";
import { passingFamily } from "./passing.js";

needs(gate).describe("the simulation of a cluster without guards", () => {
  it("finds no invariant violation in runs with roster changes", async function () {
    const summary = await passingFamily(this, "rosters");
    expect(summary.reached).to.include.keys(
      "roster adopted",
      "roster rejected",
      "hostile roster",
      "key followed a replacement",
      "resharing beyond a replacement",
      "started from a snapshot",
      "store recovered",
      "signs after the faults",
    );
  });
});
