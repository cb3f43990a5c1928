import { expect } from "chai";
import { gate, needs } from "../support/needs.js";
import { passingFamily } from "./passing.js";

needs(gate).describe("the simulation of a cluster that loses shares", () => {
  it("finds no invariant violation when the surviving nodes reshare a key, or a share is repaired", async function () {
    const summary = await passingFamily(this, "losses");
    expect(summary.reached).to.include.keys(
      "survivors reshared without 1",
      "share repaired",
      "the attacker declares a holder lost",
      "the attacker lowers the threshold",
      "the attacker names custodians",
      "the attacker repairs without approvals",
      "erased after a handover",
      "signs after the faults",
    );
  });
});
