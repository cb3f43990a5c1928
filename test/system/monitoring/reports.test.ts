/** @module The machines' reports on their way through a real agent to every role's status. */
import { chmod } from "node:fs/promises";
import { expect } from "chai";
import { readMachine } from "../../../src/diagnosis/cluster/viewer.js";
import { HostFacts } from "../../../src/diagnosis/host/facts.js";
import { clusterStatus } from "../../../src/diagnosis/index.js";
import { currentUser } from "../../../src/process/users.js";
import { signReport } from "../../../src/streams/channels/signed-report.js";
import { publishReport, reportSubjects } from "../../../src/streams/channels/report-relay.js";
import { AgentCluster } from "../../support/agents.js";
import { procedure } from "../../support/steps.js";

const viewers = [
  "op/operator.toml",
  "aud/auditor.toml",
  "bob/client.toml",
  "n2/node.toml",
  "s1/agent.toml",
];

describe("the health report that each machine publishes", function () {
  this.timeout(180_000);
  const site = new AgentCluster();
  const step = procedure();
  const status = (viewer = viewers[0]!) => clusterStatus(site.at(viewer), { isQuick: true });
  const reporting = async (viewer?: string): Promise<string[]> =>
    (await status(viewer)).machines!.flatMap(({ name, state }) =>
      state === "reporting" ? name : [],
    );

  async function publishAsAlice(name: string, role: "client" | "node" | "server"): Promise<void> {
    const { login, tls } = await readMachine(site.at("alice/client.toml"));
    const resident = { name, role, configFile: "", owner: currentUser(), isJoined: true };
    const connection = await site.connect("alice");
    const signed = await signReport(new HostFacts().reportOf(resident, []), { ...login, tls });
    publishReport(connection, reportSubjects("alice").report, signed);
    await connection.flush();
  }

  before(async () => {
    await site.install();
    await site.start();
  });
  after(() => site.close());

  step("shows a fault of the machine in thsm status, for every role", async () => {
    await chmod(site.at("alice/cert.pem"), 0o666);
    for (const folder of ["alice", "s1"]) {
      const { code, text } = await site.thsm(folder, "doctor", "--report", site.at(folder));
      expect(code, text).to.equal(0);
    }
    for (const { findings, machines } of await Promise.all(viewers.map(status))) {
      expect(
        findings.filter(({ machine }) => machine === "alice").map(({ cause }) => cause),
      ).to.include("FILE_MODE");
      expect(machines?.find(({ name }) => name === "s1")?.state).to.equal("reporting");
    }
    await chmod(site.at("alice/cert.pem"), 0o644);
  });

  step("cannot be forged in the name of another member or a NATS server", async () => {
    await publishAsAlice("n1", "node");
    await publishAsAlice("bob", "client");
    await publishAsAlice("s2", "server");
    await publishAsAlice("alice", "server");
    await publishAsAlice("alice", "client");
    await site.until("alice's new report", async () =>
      (await status()).findings.every(({ machine }) => machine !== "alice"),
    );
    expect(await reporting()).to.deep.equal(["s1", "alice"]);
  });
});
