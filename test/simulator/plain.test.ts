import { expect } from "chai";
import { gate, needs } from "../support/needs.js";
import { passingFamily } from "./passing.js";

/** A simulator that never gets to these states would pass without showing anything. */
const states = [
  "generated",
  "imported",
  "dealt key refreshed",
  "redealt",
  "restored",
  "kept",
  "revived",
  "made permanent",
  "session key ended",
  "copy outlives its session",
  "released daemon ends a permanent key",
  "key id proposed twice",
  "store recovered",
  "erased after a restore",
  "two histories",
  "history accepted",
  "a node refuses the history",
  "redeal request copied",
  "redeal requests forgotten",
  "withheld events stored late",
  "kill at a write",
  "power cut at a write",
  "stall at a write",
  "erased after a handover",
  "erased at a destruction",
  "erased after the deletion delay",
  "hostile holders replaced",
  "signs after the faults",
  "started from a snapshot",
  "dealings forgotten",
  ...["refresh", "redeal", "restore"].map((one) => `limits outlive a ${one}`),
  "redeal without a restriction",
];

needs(gate).describe("the simulation of keys that clients deal", () => {
  it("finds no violation of an invariant, in runs that reach every state of interest", async function () {
    const summary = await passingFamily(this, "plain");
    expect(summary.reached).to.include.keys(states);
  });
});
