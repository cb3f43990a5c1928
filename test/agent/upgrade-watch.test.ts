import { expect } from "chai";
import type { MsgHdrs } from "nats";
import { areAllUpgraded } from "../../src/agent/upgrade-watch.js";
import { HeartbeatSender } from "../../src/node/monitoring/heartbeats.js";
import { memoryCluster } from "../node/memory-cluster.js";
import { randomId } from "../support/ids.js";

const { keys } = memoryCluster();
const hash = "0".repeat(32);

/** Whether a node with a roster counts as upgraded. */
function counts(software: string): Promise<boolean> {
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
  const result = areAllUpgraded(connection, 0, ["n1"]);
  const sender = new HeartbeatSender({
    node: "n1",
    boot: randomId(),
    key: keys.n1,
    connection,
    now: Date.now,
  });
  const healthy = { missing: [], causes: [], unrecorded: [], faults: [] };
  sender.report({ ...healthy, cluster: hash, roster: `1 ${hash}${hash}`, lifetimeMs: 1000 });
  sender.beat({ queued: 0, activeKeys: 0, software });
  return result;
}

describe("the end of republishing", () => {
  it("waits for a node of release 0.3.0, which reports 0.2.0, but for no later build", async () => {
    const versions = ["0.2.0", "0.4.0-g44908671", "0.5.0-dev-g1a2b3c4d-modified", "0.10.0-unknown"];
    expect(await Promise.all(versions.map(counts))).to.deep.equal([false, true, true, true]);
  });
});
