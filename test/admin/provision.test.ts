/** @module What `thsm cluster provision` does to streams that are missing, and to those that exist. */
import { expect } from "chai";
import { provision } from "../../src/streams/layout/provision.js";
import { startCluster, testLimits, type TestCluster } from "../support/cluster.js";
import { failure } from "../support/errors.js";

describe("the provisioning of streams", function () {
  this.timeout(60_000);
  let cluster: TestCluster;
  beforeEach(async () => void (cluster = await startCluster({ isBare: true })));
  afterEach(() => cluster.stop());

  it("creates them once, and enlarges none without a permission, and never shrinks one", async () => {
    const connection = await cluster.connect("provisioner");
    const done = async (limits: object, grow = false): Promise<string[]> => [
      ...new Set((await provision(connection, limits, [], 1, { grow })).streams.map((s) => s.done)),
    ];
    expect(await done(testLimits)).to.deep.equal(["created"]);
    expect(await done({})).to.deep.equal(["unchanged"]);
    const refusal = async (factor: number): Promise<string> =>
      await done({ requests: factor * testLimits.requests }, true).then(String, String);
    expect(await refusal(2)).to.match(/--unlock|STREAM\.UPDATE\.THSM_REQ/);
    expect(await refusal(0.5)).to.include("a limit cannot be lowered");
  });

  it("prints advice if the streams do not fit into the NATS server's storage", async () => {
    const large = provision(await cluster.connect("provisioner"), { requests: 2 ** 36 }, [], 1);
    expect((await failure(large, "ERR_BROKER")).message).to.include("choose smaller limits");
  });
});
