import { expect } from "chai";
import { isSlow } from "../support/slow.js";
import { batchesOf, limitMsFor, runBatch, seedsOf } from "./batches.js";
import type { Summary } from "./seeds.js";

const batches = batchesOf(isSlow);
const seeds = seedsOf(batches.plain).length;
const jointSeeds = seedsOf(batches.joint).length;
const purposes = ["generation", "refresh", "redeal"];

/** A simulator that never gets to these states would pass without showing anything. */
const states = [
  "generated",
  "imported",
  "refreshed",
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

const jointStates = [
  "[keys] added",
  "[keys] removed",
  "generated without a node",
  "dealt key refreshed jointly",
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

/** A violation rejects, with its steps. */
async function simulate(words: readonly string[]): Promise<Summary> {
  const summary = await runBatch(words);
  if (summary.failed.length > 0) throw new Error(summary.report);
  return summary;
}

describe("the simulator of the key life cycle", () => {
  it("finds no violation of an invariant, in runs that reach every state of interest", async () => {
    const summary = await simulate(batches.plain);
    expect(summary).to.include({ seeds });
    expect(summary.reached).to.include.keys(states);
  }).timeout(limitMsFor(seeds));

  it("finds no violation with joint dealings", async () => {
    const summary = await simulate(batches.joint);
    expect(summary.reached).to.include.keys(jointStates);
    expect(summary.settled).to.have.keys(purposes);
  }).timeout(limitMsFor(jointSeeds));

  it("finds no violation with rosters", async () => {
    const summary = await simulate(batches.rosters);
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
  }).timeout(limitMsFor(jointSeeds));

  it("finds no violation with guards", async () => {
    const summary = await simulate(batches.guards);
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
  }).timeout(limitMsFor(jointSeeds));

  it("finds no violation with guards and rosters together", async () => {
    const summary = await simulate(batches.mixed);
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
  }).timeout(limitMsFor(jointSeeds));

  it("finds none with a fault at a joint dealing's writes and messages, or with two histories", async () => {
    const summary = await simulate(batches.directed);
    expect(summary.reached["fault injected"]).to.be.above(summary.seeds * 0.75);
    expect(summary.reached).to.include.keys("disk restored from a copy", "both branches activated");
    expect(summary.settled).to.have.keys(purposes);
  }).timeout(isSlow ? 3_600_000 : 200_000);

  it("finds none in the scenarios that depend on a single safety check", async () => {
    const summary = await simulate(batches.scenarios);
    expect(summary.reached).to.include.keys("store recovered", "hostile holders replaced");
  }).timeout(limitMsFor(35));

  it("makes the same run of the same seed", async () => {
    const words = ["1", "5", "--also", "1000001,1000003,3000001"];
    const [one, again] = await Promise.all([simulate(words), simulate(words)]);
    expect(one.reached).to.include.keys("generated");
    expect(again).to.deep.equal(one);
  }).timeout(limitMsFor(16));
});
