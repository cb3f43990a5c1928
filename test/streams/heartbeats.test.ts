import { expect } from "chai";
import type { MsgHdrs } from "nats";
import { HeartbeatSender } from "../../src/node/monitoring/heartbeats.js";
import { listenForHeartbeats, reportsOf } from "../../src/streams/channels/heartbeats.js";
import { memoryCluster } from "../node/memory-cluster.js";
import { randomId } from "../support/ids.js";
import { VirtualClock } from "../support/virtual-clock.js";

const { cluster, keys } = memoryCluster();
const report = {
  cluster: "0".repeat(32),
  isSealed: false,
  unusable: [],
  unrecorded: [],
  findings: [],
};

describe("a member that receives the same signed report in each of a node's heartbeats", () => {
  const clock = new VirtualClock();
  let connection: never;
  let [sender, forger]: HeartbeatSender[] = [];

  beforeEach(() => {
    clock.install();
    let receive: (error: null, message: object) => void;
    connection = {
      subscribe: (_: string, { callback }: { callback: typeof receive }) => (receive = callback),
      publish: (subject: string, data: Uint8Array, { headers }: { headers: MsgHdrs }) =>
        receive(null, { subject, data, headers }),
    } as never;
    listenForHeartbeats(cluster, connection, () => undefined);
    const own = { node: "n1", boot: randomId(), connection, now: () => Date.now() };
    [sender, forger] = [keys.n1, keys.n2].map((key) => new HeartbeatSender({ ...own, key }));
  });

  it("verifies only one in five repetitions, and still treats the report as current", async () => {
    const heard = new Set<unknown>();
    for (let second = 0; second < 20; second++) {
      sender?.report({ ...report, lifetimeMs: 1000 });
      await clock.advance(1000);
      expect(reportsOf(connection).has("n1")).to.equal(true);
      heard.add(reportsOf(connection).get("n1"));
    }
    expect(heard.size).to.equal(4);
  });

  it("accepts a changed report at once, even after a forged copy of that report", () => {
    for (const lifetimeMs of [1000, 2000, 1000]) {
      for (const one of [forger, sender]) one?.report({ ...report, lifetimeMs });
      expect(reportsOf(connection).get("n1")).to.include({ lifetimeMs });
    }
  });
});
