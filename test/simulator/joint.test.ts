import { expect } from "chai";
import { gate, needs } from "../support/needs.js";
import { passingFamily, purposes } from "./passing.js";

const jointStates = [
  "generated without a node",
  "dealt key refreshed",
  "reshared at a later attempt",
  "envelope sent",
  "restored after a joint dealing",
  "forged restore with proofs",
  "hostile resharing",
  "wrong record",
  "joint-ready forged",
  "joint-confirmed forged",
  "joint-dealt falsified",
  "sub-share falsified",
  "joint-confirmed falsified",
  "joint-erased falsified",
  "two histories",
  "store recovered",
  "erased after a handover",
  "signs after the faults",
];

needs(gate).describe("the simulation of attacks on joint dealings", () => {
  it("finds no invariant violation in runs with joint dealings", async function () {
    const summary = await passingFamily(this, "joint");
    expect(summary.reached).to.include.keys(jointStates);
    expect(summary.settled).to.have.keys(purposes);
  });
});
