/** @module A call that fails because a stream is missing names that cause, even if its deadline passes first. */
import { readdirSync, readFileSync } from "node:fs";
import { expect } from "chai";
import { connect } from "../../src/client/index.js";
import { silentLogger } from "../../src/base/log.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { missingResponderCheck, whyUnavailable } from "../../src/streams/access/refusals.js";
import { provision } from "../../src/streams/layout/provision.js";
import { provisioner } from "../../src/deployment/nats-permissions.js";
import { startCluster, testLimits, type TestCluster } from "../support/cluster.js";
import { failure } from "../support/errors.js";
import { eventually } from "../support/eventually.js";
import { replacements } from "../support/replace.js";
import { request } from "./messages.js";

describe("a NATS server without streams", () => {
  const replace = replacements();
  const nodes = ["n1", "n2"];
  let cluster: TestCluster;
  beforeEach(async () => {
    cluster = await startCluster({ isBare: true, nodes });
  });
  afterEach(() => cluster.stop());

  it("is named as the cause by a client that is still trying to read the keys", async () => {
    const configFile = await cluster.clientConfig("alice");
    const client = await connect({ configFile, log: silentLogger });
    try {
      let message = "";
      await eventually("the first answer of NATS", async () => {
        const keys = client.keys("zones", { timeoutMs: 200 });
        ({ message } = await failure(keys, "ERR_BROKER_UNREACHABLE"));
        return message.includes("does not exist");
      });
      expect(message).to.match(/^the stream THSM_KEY does not exist: /);
    } finally {
      await client.close();
    }
  });

  it("is not diagnosed as lacking streams while it is frozen, but only once it responds again", async () => {
    const connection = await cluster.connect("alice");
    replace.value(connection.info!, "version", "2.9.10");
    const lacksResponder = missingResponderCheck(connection);
    const { pid } = cluster.server;
    process.kill(pid, "SIGSTOP");
    await eventually("the freeze", () =>
      readdirSync(`/proc/${pid}/task`).every((id) =>
        readFileSync(`/proc/${pid}/task/${id}/stat`, "utf8").includes(") T "),
      ),
    );
    expect(lacksResponder()).to.equal(false);
    await connection.request("$JS.API.DIRECT.GET.THSM_KEY", "", { timeout: 100 }).catch(String);
    expect(lacksResponder()).to.equal(false);
    process.kill(pid, "SIGCONT");
    await connection.flush();
    expect(lacksResponder()).to.equal(true);
  });

  it("is named as the cause of failed publishes until the stream exists", async () => {
    const connection = await cluster.connect("alice");
    const publisher = new Publisher(connection, new StreamReader(connection), "alice");
    try {
      const refused = publisher.publish(request(cluster.key("alice")), { timeoutMs: 100_000 });
      refused.catch(() => undefined);
      // The deadline passes only after the server has answered.
      await eventually("the refusal", () => whyUnavailable(connection, "THSM_REQ"));
      const now = performance.now.bind(performance);
      replace.value(performance, "now", () => now() + 100_000);
      const { message } = await failure(refused, "ERR_BROKER_UNREACHABLE");
      replace.restore();
      expect(message).to.include("the stream THSM_REQ does not exist: ").and.not.include("in time");
      await provision(await cluster.connect(provisioner), testLimits, nodes, 1);
      await publisher.publish(request(cluster.key("alice")));
      expect(whyUnavailable(connection, "THSM_REQ")).to.equal(undefined);
    } finally {
      publisher.close();
    }
  });
});
