import { expect } from "chai";
import { gate, needs } from "../support/needs.js";
import { passingFamily } from "./passing.js";

needs(gate).describe("the simulation of a cluster whose nodes stay", () => {
  it("finds no invariant violation in runs with guarded keys", async function () {
    const summary = await passingFamily(this, "guards");
    const causes = [
      "with a first share",
      "by a restore",
      "by administrator",
      "by approvers and administrator",
      "by approvers and delay",
      "by administrator and delay",
    ];
    expect(summary.reached).to.include.keys(
      ...causes.map((cause) => `guard changed ${cause}`),
      "approved RRset signed",
      "statement-closed",
      "guarded key refreshed",
      "guarded key reshared",
      "joint-confirmed forged",
      "history accepted",
      "guard recovered",
      "approved RRset signed after a move",
      ...["refresh", "redeal", "restore"].map((one) => `guard or lock outlives a ${one}`),
      "guard outlives the faults",
      "guard rejected",
      "pending guard ended",
      "former holder declared lost",
      "guarded key moved back",
      "guard and vetoes complete",
    );
  });
});
