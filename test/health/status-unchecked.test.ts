/** @module What `thsm status` could not find out is neither healthy nor a diagnosis. */
import { expect } from "chai";
import { observe } from "../../src/health/cluster/observe.js";
import { readMachine } from "../../src/health/cluster/viewer.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { gate, needs } from "../support/needs.js";
import { judge } from "../../src/health/cluster/judge.js";
import { lookAtStreams, type Asker } from "../../src/health/cluster/streams.js";
import { streamFindings } from "../../src/health/cluster/streams-only.js";

describe("thsm status, when NATS does not answer some queries,", function () {
  this.timeout(120_000);
  let cluster: TestCluster | undefined;
  afterEach(() => cluster?.stop());

  /** Logs in as a client, and asks as `role` does. */
  async function start(role: Asker["role"], isBare = false): Promise<Asker> {
    cluster = await startCluster({ isBare, nodes: ["n1", "n2"] });
    return {
      name: "alice",
      role,
      cluster: cluster.cluster,
      connection: await cluster.connect("alice"),
    };
  }

  it("tells a client that the streams of a single server are missing, not leaderless", async () => {
    const { streams = [] } = await lookAtStreams(await start("client", true), true);
    expect(streams.map(({ state }) => state === "missing")).to.deep.equal([true, true, true, true]);
  });

  it("reports the streams and consumers as unchecked if its login lacks the permission to query them", async () => {
    const asker = await start("operator");
    const { findings, streams } = await streamFindings(asker, 5000);
    expect(streams.map(({ stream }) => stream)).to.deep.equal(["THSM_KEY"]);
    const [first, ...others] = findings.flatMap(({ code, text }) =>
      code === "unchecked" ? text : [],
    );
    expect(first).to.include("THSM_REQ").and.include("does not permit");
    expect(others.join()).to.include("the consumer of node n1");
  });

  needs(gate).it(
    "names the misbehaviour reports and health reports that it could not read",
    async () => {
      const { connection } = await start("client");
      const publish = connection.publish.bind(connection);
      connection.publish = (subject, ...rest) =>
        subject.includes(".audit.blame.") ? undefined : publish(subject, ...rest);
      const file = await cluster!.clientConfig("alice");
      const viewer = { ...(await readMachine(file)), connection };
      const view = await observe(viewer, file, [], { isQuick: true });
      const { findings } = judge(Object.assign(view, { isAnswered: false }));
      const unread = findings.filter(({ code }) => code === "unchecked");
      expect(unread.map(({ code, text }) => `${code} ${text.split(":")[0]}`)).to.deep.equal([
        "unchecked could not check whether a node has misbehaved",
        "unchecked could not check the machines' reports",
      ]);
    },
  );
});
