import { expect } from "chai";
import type { MsgHdrs } from "nats";
import { watchSigner } from "../../src/agent/quorum-watch.js";
import { HeartbeatSender, type HeartbeatState } from "../../src/node/monitoring/heartbeats.js";
import { memoryCluster } from "../node/memory-cluster.js";
import { randomId } from "../support/ids.js";
import { VirtualClock } from "../support/virtual-clock.js";
import { type Fault } from "../../src/streams/wire/finding.js";

const { cluster, keys } = memoryCluster();
const keyId = "0".repeat(32);

describe("the agent's check that a quorum remains if a flooding node is suspended: another node", () => {
  const clock = new VirtualClock();
  let sender: HeartbeatSender;
  let canSign: (keyId: string) => boolean;

  beforeEach(() => {
    clock.install();
    let receive: (error: null, message: object) => void;
    const connection = {
      subscribe: (_: string, { callback }: { callback: typeof receive }) => (receive = callback),
      publish: (subject: string, data: Uint8Array, { headers }: { headers: MsgHdrs }) =>
        receive(null, { subject, data, headers }),
    } as never;
    ({ canSign } = watchSigner(cluster, connection, "n1"));
    const now = (): number => Date.now();
    sender = new HeartbeatSender({ node: "n1", boot: randomId(), key: keys.n1, connection, now });
  });

  /** Whether it counts after reporting this for some seconds, as `Announcements` does. */
  async function counts(
    seconds: number,
    trouble: Pick<HeartbeatState, "lacks" | "halted"> = {},
    ...faults: Pick<Fault, "code" | "stops">[]
  ): Promise<boolean> {
    const state = { queued: 0, activeKeys: 1, software: "0.4.0", signed: 0 };
    const report = { cluster: keyId, lifetimeMs: 1000, unusable: [], unrecorded: [] };
    for (let second = 0; second < seconds; second++) {
      await clock.advance(1000);
      const findings = faults.map((one) => ({ ...one, text: "x" }));
      sender.report({ ...report, isSealed: false, findings });
      sender.beat(state);
      sender.beat({ ...state, ...trouble });
    }
    return canSign(keyId);
  }

  it("counts as available while it sends heartbeats", async () => {
    expect([await counts(0), await counts(1)]).to.deep.equal([false, true]);
    await clock.advance(5000);
    expect(canSign(keyId)).to.equal(false);
  });

  it("still counts as available for the first 30 s in which it cannot publish, because the flood may be the cause", async () => {
    const fault = { code: "cannot-publish", stops: "signing" } as const;
    expect(await counts(25, { lacks: "streams" }, fault)).to.equal(true);
    expect(await counts(10, { lacks: "streams" }, fault)).to.equal(false);
    expect(await counts(5)).to.equal(true);
  });

  it("counts as available if a stream is full for all nodes, but not if NATS denies that node a permission", async () => {
    expect(await counts(1, {}, { code: "stream-full", stops: "signing" })).to.equal(true);
    expect(await counts(1, {}, { code: "permission-denied", stops: "signing" })).to.equal(false);
  });

  it("does not count without a readable report, because it may lack the share", () => {
    sender.beat({ queued: 0, activeKeys: 1 });
    expect(canSign(keyId)).to.equal(false);
  });

  it("counts as unavailable as soon as its disk is full", async () => {
    await counts(1, { lacks: "streams" });
    expect(await counts(1, { lacks: "room" })).to.equal(false);
  });
});
