import { expect } from "chai";
import { gate, needs } from "../support/needs.js";
import { directedBatch } from "./batches.js";
import { extent, passing, purposes } from "./passing.js";

needs(gate).describe("the cluster simulator with targeted faults", () => {
  it("finds no invariant violation with a fault at a joint dealing's disk writes and messages, or when nodes see two different histories", async () => {
    const summary = await passing(directedBatch(extent));
    expect(summary.reached["fault injected"]).to.be.above(summary.seeds * 0.75);
    expect(summary.reached).to.include.keys("disk restored from a copy", "both branches activated");
    expect(summary.settled).to.have.keys(purposes);
  }).timeout(extent === "long" ? 3_600_000 : 200_000);
});
