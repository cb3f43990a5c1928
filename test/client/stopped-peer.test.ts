/** @module With 3 of 5 nodes, a stopped node and the two that wait for it leave no idle quorum. */
import { expect } from "chai";
import { Rounds } from "../../src/node/signing/rounds.js";
import { dealFrostKey } from "../../src/scheme/frost/frost.js";
import { replacements } from "../support/replace.js";
import { VirtualClock } from "../support/virtual-clock.js";
import { SimulatedNodes } from "./simulated-nodes.js";

describe("nodes that wait in a signing round for a node whose heartbeats have stopped", () => {
  const clock = new VirtualClock();
  const replace = replacements();

  it("get a new request from the client before their round times out", async () => {
    const dealt = dealFrostKey(5, 3);
    clock.install();
    const nodes = await SimulatedNodes.create(dealt);
    nodes.hostile.set("n1", () => ({ wordsAfterMs: () => Infinity, answers: () => [] }));
    replace.value(Rounds.prototype, "waitMs", () => 5000);
    nodes.health.rank = (names) => [...names];
    nodes.health.isAlive = (node) => node !== "n1" || clock.elapsedMs < 3000;
    const { requests } = await clock.run(nodes.sign());
    expect(requests.map(({ parties }) => parties.join())).to.deep.equal(["1,2,3", "2,3,4"]);
    expect(clock.elapsedMs).to.be.below(3500);
    expect(nodes.charges).to.deep.equal([]);
  });
});
