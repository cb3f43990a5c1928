import { expect } from "chai";
import { burstUnits, paceOf, unitsPerSecond } from "../../src/streams/access/budget.js";

describe("a member's outgoing rate limit", () => {
  /** How many of `most` messages it may send at once, and how many the time that has passed accounts for. */
  function send(role: string, most: number, size: number, replySize?: number) {
    const stats = { inBytes: 0, inMsgs: 0, outBytes: 0, outMsgs: 0 };
    const startedMs = performance.now();
    const mayPublish = paceOf({ stats: () => ({ ...stats }) }, role);
    while (stats.outMsgs < most && mayPublish()) {
      stats.outMsgs += 1;
      stats.outBytes += size;
      stats.inMsgs += replySize === undefined ? 0 : 1;
      stats.inBytes += replySize ?? 0;
    }
    const earned = ((unitsPerSecond / 2) * (performance.now() - startedMs)) / 1000;
    return { sent: stats.outMsgs, earned };
  }

  it("lets a client that gets no answers send only half of the burst that NATS allows", () => {
    const { sent, earned } = send("client", 1e6, 0);
    expect(sent).to.be.within(burstUnits / 2, burstUnits / 2 + earned + 1);
  });

  it("throttles a node that is provoked into resending large answers", () => {
    const { sent, earned } = send("node", 1e6, 49 * 4096, 0);
    expect(sent).to.be.within(burstUnits / 100, (burstUnits / 2 + earned) / 50 + 1);
  });

  it("never delays signing, or a node's acknowledgements", () => {
    expect(send("client", burstUnits, 760, 1500).sent).to.equal(burstUnits);
    expect(send("node", burstUnits, 4, 0).sent).to.equal(burstUnits);
  });
});
