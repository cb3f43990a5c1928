import { expect } from "chai";
import { LastChange } from "../../src/agent/last-change.js";

describe("the agent's timer since the last change of its NATS server", () => {
  it("is reset by a server restart or a new roster, but not by the restarts of a crash loop", () => {
    const last = new LastChange();
    const seconds = (at: number, id: string, roster = "1"): number =>
      last.observe(id, roster, 1000 * at) / 1000;
    expect([seconds(10, "a"), seconds(600, "a"), seconds(610, "b")]).to.deep.equal([0, 590, 0]);
    expect([seconds(640, "c"), seconds(900, "d"), seconds(1100, "e")]).to.deep.equal([
      30, 290, 490,
    ]);
    expect(seconds(1200, "e", "2")).to.equal(0);
  });
});
