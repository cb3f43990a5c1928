/** @module What `thsm status` could not find out is neither healthy nor a diagnosis. */
import { expect } from "chai";
import { observe } from "../../src/diagnosis/cluster/observe.js";
import {
  findingsOfStreams,
  lookAtConsumer,
  lookAtStreams,
  type Asker,
} from "../../src/diagnosis/cluster/streams.js";
import { readMachine } from "../../src/diagnosis/cluster/viewer.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { gate, needs } from "../support/needs.js";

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
    const { views } = await lookAtStreams(await start("client", true), true);
    expect(views.map(({ isMissing }) => isMissing)).to.deep.equal([true, true, true, true]);
  });

  it("reports the streams and consumers as unchecked if its login lacks the permission to query them", async () => {
    const asker = await start("operator");
    const seen = await lookAtStreams(asker, true);
    expect(seen.views.map(({ stream }) => stream)).to.deep.equal(["THSM_KEY"]);
    const [first] = findingsOfStreams(seen, [], true);
    expect(first?.code).to.equal("unchecked");
    expect(first?.text).to.include("THSM_REQ").and.include("does not permit");
    const findings = await lookAtConsumer(asker, "n1");
    expect(findings.map(({ code }) => code)).to.deep.equal(["unchecked"]);
  });

  needs(gate).it(
    "names the misbehaviour reports and health reports that it could not read",
    async () => {
      const { connection } = await start("client");
      const publish = connection.publish.bind(connection);
      connection.publish = (subject, ...rest) =>
        subject.includes(".audit.blame.") ? undefined : publish(subject, ...rest);
      const viewer = { ...(await readMachine(await cluster!.clientConfig("alice"))), connection };
      const relayed = Promise.resolve({
        isAnswered: false,
        silences: new Map(),
        reports: [],
      } as const);
      const { unread } = await observe(viewer, [], relayed, {
        isQuick: true,
        stateDirectory: cluster?.dir,
      });
      expect(unread.map(({ code, text }) => `${code} ${text.split(":")[0]}`)).to.deep.equal([
        "unchecked could not check whether a node has misbehaved",
        "unchecked could not check the machines' reports",
      ]);
    },
  );
});
