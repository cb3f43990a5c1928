import { expect } from "chai";
import { gate, needs } from "../support/needs.js";
import { directedBatch } from "./batches.js";
import { extent, passing, purposes } from "./passing.js";

needs(gate).describe("the simulator's directed runs", () => {
  it("find no violation with a fault at a joint dealing's writes and messages, or with two histories", async () => {
    const summary = await passing(directedBatch(extent));
    expect(summary.reached["fault injected"]).to.be.above(summary.seeds * 0.75);
    expect(summary.reached).to.include.keys("disk restored from a copy", "both branches activated");
    expect(summary.settled).to.have.keys(purposes);
  }).timeout(extent === "long" ? 3_600_000 : 200_000);
});
