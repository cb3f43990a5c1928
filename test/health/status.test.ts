import { expect } from "chai";
import { Heartbeat } from "../../src/streams/wire/beats.js";
import { sharesPerSecond } from "../../src/health/cluster/heartbeats.js";

describe("a node's signing rate", () => {
  const beat = (ms: number, signed?: number): Heartbeat =>
    Object.assign(new Heartbeat(), { time: new Date(ms).toISOString(), signed });

  it("uses the node's own clock, and is unknown without a counter or two distinct heartbeats", () => {
    expect(sharesPerSecond(beat(0, 10), beat(2000, 110))).to.equal(50);
    expect(sharesPerSecond(beat(0, 10), beat(0, 10))).to.equal(undefined);
    expect(sharesPerSecond(beat(0), beat(2000))).to.equal(undefined);
  });
});
