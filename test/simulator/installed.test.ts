import { expect } from "chai";
import { passingFamily } from "./passing.js";

describe("the simulation of a cluster with the settings of a real installation", () => {
  it("finds no invariant violation in runs with both guarded keys and roster changes", async function () {
    const summary = await passingFamily(this, "installed");
    const onNewNode = [
      "guard changed with a first share",
      "guard changed by approvers and administrator",
      "approved RRset signed",
      "statement-closed",
      "guarded key refreshed",
      "guarded key reshared",
    ];
    expect(summary.reached).to.include.keys(
      ...onNewNode.map((state) => `${state} on a new node`),
      "guard and vetoes complete",
      "skr-expected",
      "skr-written",
      "replacement without the approvers",
      "resharing beyond a replacement",
      "hostile roster",
      "store recovered",
      "guard recovered",
    );
  });
});
