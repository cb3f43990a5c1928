import { expect } from "chai";
import type { MsgHdrs } from "nats";
import { haveAllJoined } from "../../src/agent/join-watch.js";
import { HeartbeatSender } from "../../src/node/monitoring/heartbeats.js";
import { memoryCluster } from "../node/memory-cluster.js";
import { randomId } from "../support/ids.js";

const { keys } = memoryCluster();
const hash = "0".repeat(32);

/** Whether a node with this report counts as joined. */
function counts(report: { roster?: string }): Promise<boolean> {
  type Callback = (error: null, message: object) => void;
  const callbacks = new Map<string, Callback>();
  const connection = {
    subscribe: (subject: string, { callback }: { callback: Callback }) => {
      callbacks.set(subject, callback);
      return { unsubscribe: () => callbacks.delete(subject) };
    },
    publish: (subject: string, data: Uint8Array, { headers }: { headers: MsgHdrs }) =>
      callbacks.get(subject)?.(null, { subject, data, headers }),
  } as never;
  const result = haveAllJoined(connection, 0, ["n1"]);
  const sender = new HeartbeatSender({
    node: "n1",
    boot: randomId(),
    key: keys.n1,
    connection,
    now: Date.now,
  });
  const healthy = { missing: [], causes: [], unrecorded: [], faults: [] };
  sender.report({ ...healthy, cluster: hash, ...report, lifetimeMs: 1000 });
  return result;
}

describe("the agent's decision to turn off the republishing of stored messages by NATS", () => {
  it("counts a node as ready only if the node reports that it has a roster", async () => {
    const reports = [{}, { roster: `1 ${hash}${hash}` }];
    expect(await Promise.all(reports.map(counts))).to.deep.equal([false, true]);
  });
});
