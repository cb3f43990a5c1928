import { expect } from "chai";
import type { NatsConnection } from "nats";
import { UnstableLink } from "../../src/agent/unstable-link.js";
import { silentLogger } from "../../src/log.js";
import type { AgentBeat } from "../../src/streams/channels/agent-beats.js";
import { VirtualClock } from "../support/virtual-clock.js";

describe("the agent of a server that hears the others again", () => {
  const clock = new VirtualClock();
  const fit = { unchangedMs: 3_600_000, counters: ["THSM_REQ 5 90 0"] };
  let leader: string;
  let peers: Partial<AgentBeat>[];
  let [stepDowns, refusals, timeouts, isPurgeDenied] = [0, 0, 0, false];
  let link: UnstableLink;

  beforeEach(() => {
    [leader, stepDowns, refusals, timeouts, isPurgeDenied] = ["s1", 0, 0, 0, false];
    peers = ["s2", "s3"].map((server) => ({ ...fit, server }));
    const replicas = ["s2", "s3"].map((name) => ({ name, active: 1 }));
    const request = async (subject: string): Promise<object> => {
      const isStepDown = subject === "$JS.API.STREAM.LEADER.STEPDOWN.THSM_REQ";
      if (isStepDown && ++stepDowns > refusals) leader = "s2";
      if (!isStepDown && stepDowns > 0 && timeouts-- > 0) throw new Error("timeout");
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
      log: silentLogger,
    });
    clock.install();
  });

  /** Returns the number of step-downs so far. */
  async function hearAfter(seconds: number): Promise<number> {
    for (let tick = 0; tick < 2 * seconds; tick++) link.tick();
    await clock.advance(1000 * seconds);
    await clock.run(link.hear());
    return stepDowns;
  }

  it("hands over THSM_REQ after a silence of two seconds, at most once a minute", async () => {
    const counts = [];
    for (const seconds of [10, 1, 1.5, 2, 0, 3, 60]) {
      leader = "s1";
      counts.push(await hearAfter(seconds));
    }
    expect(counts).to.deep.equal([0, 0, 0, 1, 1, 1, 2]);
  });

  it("asks again if NATS refuses, even if a query then fails", async () => {
    [refusals, timeouts] = [2, 1];
    await hearAfter(0);
    expect([await hearAfter(3), leader]).to.deep.equal([3, "s2"]);
  });

  const withPeer = (change: Partial<AgentBeat>) => () => Object.assign(peers[0]!, change);
  for (const [name, change] of [
    ["another server leads", () => (leader = "s2")],
    ["a replica may have missed a trim", () => (isPurgeDenied = true)],
    ["another server is down", () => peers.pop()],
    ["another server has just restarted", withPeer({ unchangedMs: 40_000 })],
    ["another server is damaged", withPeer({ damage: "a gap" })],
    ["another server's copy is unchecked", withPeer({ counters: undefined })],
    ["another server's copy has a gap", withPeer({ counters: ["THSM_REQ 5 90 1"] })],
    ["another server's copy starts much later", withPeer({ counters: ["THSM_REQ 2000 2090 0"] })],
  ] as const) {
    it(`does nothing if ${name}`, async () => {
      await hearAfter(0);
      change();
      expect(await hearAfter(3)).to.equal(0);
    });
  }
});
