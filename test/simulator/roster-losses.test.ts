import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { succeed } from "../support/run.js";
import { isSlow } from "../support/slow.js";
import { limitMsFor } from "./batches.js";
import type { Summary } from "./seeds.js";

const main = fileURLToPath(new URL("main.js", import.meta.url));
const seeds = isSlow ? 3000 : 20;

describe("the simulator of lost shares", () => {
  it("finds no violation when survivors reshare a key, or a share is repaired", async () => {
    const { stdout } = await succeed(process.execPath, [main, "9000000", `${seeds}`], {
      timeoutMs: limitMsFor(seeds),
    });
    expect((JSON.parse(stdout.toString()) as Summary).reached).to.include.keys(
      "survivors reshared without 1",
      "share repaired",
      "the attacker declares a holder lost",
      "the attacker lowers the threshold",
      "the attacker names custodians",
      "the attacker repairs without approvals",
      "erased after a handover",
      "signs after the faults",
    );
  }).timeout(limitMsFor(seeds));
});
