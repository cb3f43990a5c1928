import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect } from "chai";
import { isSlow } from "../support/slow.js";
import type { Summary } from "./seeds.js";

const main = fileURLToPath(new URL("main.js", import.meta.url));
const seeds = isSlow ? 100_000 : 200;
const jointSeeds = isSlow ? 5000 : 50;
const mixedSeeds = isSlow ? 5000 : 5;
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

/** These seeds reach the rarer of those states, or fail if a rule of joint dealings is removed. */
const chosenJointSeeds = [
  1_000_051, 1_000_079, 1_000_100, 1_000_117, 1_000_163, 1_000_078, 1_000_137, 1_000_193,
];

/** The same for the rules of rosters. */
const chosenRosterSeeds = [2_000_076, 2_000_162, 2_000_189, 2_000_338];

/** Defect → the seeds that found it. */
const regressions = {
  "no list showed the share of a second proposal": [321],
  "a node accepted a share before its directory was synced": [2687],
  "a recovered history counted on a share that was erased during a rollback": [2739, 4208, 4466],
  "a key did not sign after a forged restore": [1236, 1894, 2298],
  "a file that a killed node had overwritten passed for a share": [12998],
  "a key that was destroyed after a forged restore could not be revived": [13245],
  "the recovery preferred a forged restore to a refresh that was rolled back": [60731],
  "a share of another key with the same id passed for one that was erased": [36299, 44417],
  "a new key took the id of a redealt key after the loss of the store": [50217],
  "the invariant counted a holder that had withdrawn while the activation was hidden": [57973],
  "the invariant protected a key that was destroyed before its dealer reported success": [
    77082, 79761,
  ],
  "the invariant expected a node to compare an event that was not its newest": [85287],
  "the attacker cut a link after the faults had ended": [1_001_316],
  "nodes refused the real key after a forged restore with another public key": [
    1_000_349, 1_000_399,
  ],
};

/** It replaces files and clocks for good, so it needs a process of its own. A violation rejects, with its steps. */
async function simulate(...words: string[]): Promise<Summary> {
  // Runs leave much short-lived garbage, and inlining costs the compiler more time than it saves.
  const flags = ["--min-semi-space-size=32", "--single-threaded-gc", "--no-turbo-inlining"];
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, main, ...words]);
  return JSON.parse(stdout) as Summary;
}

describe("the simulator of the key life cycle", () => {
  it("finds no violation of an invariant, in runs that reach every state of interest", async () => {
    const also = Object.values(regressions).flat();
    const summary = await simulate("1", `${seeds}`, "--also", also.join());
    expect(summary).to.include({ seeds: seeds + also.length });
    expect(summary.reached).to.include.keys(states);
  }).timeout(seeds * 1000);

  it("finds no violation with joint dealings", async () => {
    const summary = await simulate("1000000", `${jointSeeds}`, "--also", chosenJointSeeds.join());
    expect(summary.reached).to.include.keys(jointStates);
    expect(summary.settled).to.have.keys(purposes);
  }).timeout(jointSeeds * 4000);

  it("finds no violation with rosters", async () => {
    const summary = await simulate("2000000", `${jointSeeds}`, "--also", chosenRosterSeeds.join());
    expect(summary.reached).to.include.keys(
      "roster adopted",
      "hostile roster",
      "key followed a replacement",
      "resharing beyond a replacement",
      "started from a snapshot",
      "store recovered",
      "signs after the faults",
    );
  }).timeout(jointSeeds * 4000);

  it("finds no violation with guards", async () => {
    const summary = await simulate("3000000", `${jointSeeds}`, "--also", "3000068,3000088,3000254");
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
      "history accepted",
      "guard recovered",
    );
  }).timeout(jointSeeds * 4000);

  it("finds no violation with guards and rosters together", async () => {
    const summary = await simulate("4000000", `${mixedSeeds}`, "--also", "4000009,4000012,4000060");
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
      "skr-expected",
      "skr-written",
      "replacement without the approvers",
      "resharing beyond a replacement",
      "hostile roster",
      "store recovered",
      "guard recovered",
    );
  }).timeout(jointSeeds * 4000);

  it("finds none with a fault at a joint dealing's writes and messages, or with two histories", async () => {
    const points = isSlow ? ["1", "999"] : ["2", "22", "--sample"];
    const summary = await simulate(...points, "--directed", "");
    expect(summary.reached["fault injected"]).to.be.above(summary.seeds * 0.75);
    expect(summary.reached).to.include.keys("disk restored from a copy", "both branches activated");
    expect(summary.settled).to.have.keys(purposes);
  }).timeout(isSlow ? 3_600_000 : 200_000);

  it("makes the same run of the same seed", async () => {
    const words = ["1", "5", "--also", "1000001,1000003,3000001"];
    const [one, again] = await Promise.all([simulate(...words), simulate(...words)]);
    expect(one.reached).to.include.keys("generated");
    expect(again).to.deep.equal(one);
  });
});
