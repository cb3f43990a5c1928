import { expect } from "chai";
import { passingFamily } from "./passing.js";

describe("the simulator in the installed mode", () => {
  it("finds no violation with guards and rosters together", async function () {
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
