import { expect } from "chai";
import type { NatsConnection } from "nats";
import { UnstableLink } from "../../src/agent/unstable-link.js";
import type { Logger } from "../../src/base/log.js";
import type { AgentBeat } from "../../src/streams/channels/agent-beats.js";
import { VirtualClock } from "../support/virtual-clock.js";

describe("the agent of a server that is cut off", () => {
  const clock = new VirtualClock();
  const fit = { unchangedMs: 3_600_000, counters: ["THSM_REQ 5 90 0"] };
  let leader: string;
  let peers: Partial<AgentBeat>[];
  let reports: { hasSteppedDown: boolean; reason?: string }[];
  let [stepDowns, active, isPurgeDenied, isHung] = [0, 1, false, false];
  let refusal: object | undefined;
  let link: UnstableLink;

  beforeEach(() => {
    [leader, reports, stepDowns, active, isPurgeDenied, isHung] = ["s1", [], 0, 2e9, false, false];
    refusal = undefined;
    peers = ["s2", "s3"].map((server) => ({ ...fit, server }));
    const request = async (subject: string): Promise<object> => {
      if (subject === "$JS.API.STREAM.LEADER.STEPDOWN.THSM_REQ") {
        if (isHung) throw new Error("timeout");
        if (refusal) return { json: () => ({ error: refusal }) };
        stepDowns++;
      }
      const replicas = ["s2", "s3"].map((name) => ({ name, active }));
      const [config, state] = [
        { deny_purge: isPurgeDenied },
        { first_seq: 5, last_seq: 90, messages: 86 },
      ];
      return { json: () => ({ cluster: { leader, replicas }, config, state }) };
    };
    link = new UnstableLink({
      connection: { request, isClosed: () => false } as unknown as NatsConnection,
      server: "s1",
      peers: () => peers as AgentBeat[],
      log: { warn: (fields: (typeof reports)[0]) => reports.push(fields) } as unknown as Logger,
    });
    clock.install();
  });

  /** Returns the number of step-downs so far. */
  async function silence(seconds: number): Promise<number> {
    for (let tick = 0; tick < 2 * seconds; tick++) await link.tick();
    await clock.advance(1000 * seconds);
    return stepDowns;
  }

  it("hands over THSM_REQ after two seconds, without waiting for the link", async () => {
    link.hear();
    expect([await silence(1.5), await silence(0.5), await silence(10)]).to.deep.equal([0, 1, 1]);
    expect(reports).to.have.length(1);
    expect(reports[0]).to.include({ hasSteppedDown: true });
  });

  it("hands over at most twice a minute", async () => {
    const counts = [];
    for (const seconds of [2, 2, 2, 60, 2]) {
      link.hear();
      counts.push(await silence(seconds));
    }
    expect(counts).to.deep.equal([1, 2, 2, 2, 3]);
  });

  it("does nothing before it has heard another agent, or if another server leads", async () => {
    await silence(10);
    link.hear();
    leader = "s2";
    expect([await silence(10), reports]).to.deep.equal([0, []]);
  });

  it("waits while a follower still answers", async () => {
    link.hear();
    active = 0.9e9;
    expect([await silence(3), reports]).to.deep.equal([0, []]);
    active = 1.4e9;
    expect(await silence(0.5)).to.equal(1);
  });

  it("does not count a refusal towards its limit", async () => {
    for (refusal of [{ code: 503 }, { code: 503 }, undefined]) {
      link.hear();
      await silence(2);
    }
    expect(reports.map((one) => one.hasSteppedDown)).to.deep.equal([false, false, true]);
  });

  const withPeer = (change: Partial<AgentBeat>) => () => Object.assign(peers[0]!, change);
  for (const [name, change] of [
    ["NATS does not answer the step-down", () => (isHung = true)],
    ["the followers have been silent for too long", () => (active = 4e9)],
    ["a replica may have missed a trim", () => (isPurgeDenied = true)],
    ["another server is down", () => peers.pop()],
    ["another server has just restarted", withPeer({ unchangedMs: 40_000 })],
    ["another server is damaged", withPeer({ damage: "a gap" })],
    ["another server's copy is unchecked", withPeer({ counters: undefined })],
    ["another server's copy has a gap", withPeer({ counters: ["THSM_REQ 5 90 1"] })],
    ["another server's copy starts much later", withPeer({ counters: ["THSM_REQ 2000 2090 0"] })],
  ] as const) {
    it(`keeps the leadership, and logs why, if ${name}`, async () => {
      link.hear();
      change();
      expect(await silence(3)).to.equal(0);
      expect(reports[0]).to.include({ hasSteppedDown: false });
      expect(reports[0]?.reason).to.be.a("string");
    });
  }
});
