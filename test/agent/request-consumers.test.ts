/** @module What the agent of the stream's leader does to the shared consumer of THSM_REQ. NATS and the clock are simulated. */
import type { JetStreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { RequestConsumers } from "../../src/agent/request-consumers.js";
import { silentLogger } from "../../src/base/log.js";
import { sharedConsumer } from "../../src/streams/layout/settings.js";
import { VirtualClock } from "../support/virtual-clock.js";

describe("the agent's management of the shared consumer of THSM_REQ", () => {
  const clock = new VirtualClock();
  let present: Set<string>;
  let calls: string[];
  let leader: string;
  let shared: object | undefined;
  let mayLead: boolean;
  let keeper: RequestConsumers;

  beforeEach(() => {
    clock.install();
    [present, calls, leader, shared, mayLead] = [new Set(["nodes"]), [], "s1", {}, true];
    const connection = {
      info: { server_id: "run", server_name: "s1", version: "2.15.3" },
      request(subject: string, body: string) {
        if (subject.includes("STEPDOWN")) calls.push(`step down ${body}`);
        return Promise.resolve({ json: () => ({ consumers: [...present] }) });
      },
    } as unknown as NatsConnection;
    const manager = {
      streams: { info: () => Promise.resolve({ cluster: { leader }, state: { last_seq: 9 } }) },
      consumers: {
        info() {
          const healthy = { config: sharedConsumer, delivered: { stream_seq: 9 }, num_pending: 0 };
          return shared
            ? Promise.resolve({ ...healthy, ...shared })
            : Promise.reject(new Error("timeout"));
        },
        add(_stream: string, { durable_name: name }: { durable_name: string }) {
          calls.push(`create ${name}`);
          present.add(name);
          shared = {};
          return Promise.resolve({ name });
        },
        delete(_stream: string, name: string) {
          calls.push(`remove ${name}`);
          return Promise.resolve(present.delete(name));
        },
      },
    } as unknown as JetStreamManager;
    keeper = new RequestConsumers({ connection, manager, log: silentLogger });
  });

  /** Returns the changes of that time. */
  async function run(seconds: number): Promise<string[]> {
    let passing: Promise<void> | undefined;
    for (let second = 0; second < seconds || passing; second++) {
      if (second < seconds) passing ??= keeper.pass(mayLead).finally(() => (passing = undefined));
      await clock.advance(1000);
    }
    return calls.splice(0);
  }

  it("creates consumers only if the agent's server leads the stream", async () => {
    [present, leader] = [new Set(), "s2"];
    expect(await run(15)).to.deep.equal([]);
    leader = "s1";
    expect(await run(15)).to.deep.equal(["create nodes"]);
  });

  const faults = {
    "does not answer": undefined,
    "has no leader": { cluster: {} },
    "is ahead of its stream": { delivered: { stream_seq: 10 } },
    "is paused": { paused: true },
    "delivers only headers": { config: { ...sharedConsumer, headers_only: true } },
    "is far behind": {
      push_bound: true,
      num_pending: 5000,
      get delivered() {
        return { stream_seq: Math.floor(clock.elapsedMs / 5000) % 9 };
      },
    },
    "is stuck": { push_bound: true, num_pending: 3 },
  };
  for (const [fault, info] of Object.entries(faults)) {
    it(`recreates the shared consumer if that consumer ${fault} for longer than a leader election takes`, async () => {
      shared = info;
      expect(await run(20)).to.deep.equal([]);
      expect(await run(30)).to.deep.equal(["remove nodes", "create nodes"]);
    });
  }

  it("moves the shared consumer's leader to the stream's leader, at most once a minute and only if leader placement is on", async () => {
    const replicas = ["s1", "s3"].map((name) => ({ name, active: 1e6 }));
    shared = { cluster: { leader: "s2", replicas } };
    mayLead = false;
    expect(await run(15)).to.deep.equal([]);
    mayLead = true;
    expect(await run(55)).to.deep.equal(['step down {"placement":{"preferred":"s1"}}']);
    shared = { cluster: { leader: "s2", replicas: [replicas[0], { name: "s3", offline: true }] } };
    expect(await run(70)).to.deep.equal([]);
  });
});
