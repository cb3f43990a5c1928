/** A node whose consumer has no leader, as for seconds after a NATS server was lost, or is far behind. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { eventually } from "../support/eventually.js";
import { testKey } from "../support/keys.js";
import { NatsProxy } from "../support/proxy.js";
import { startHarness, startServing, type Harness, type NodeProcess } from "./harness.js";

describe("signing requests that no NATS consumer delivers to a node", function () {
  this.timeout(60_000);
  let harness: Harness;
  let proxy: NatsProxy;
  let isSilent = false;
  let deliveries = 0;
  let node: NodeProcess;
  /** The node's acknowledgements, while they are withheld. */
  let withheld: (() => void)[] | undefined;

  before(async () => {
    harness = await startHarness();
    proxy = await NatsProxy.start(harness.server.url);
    /** Where the node wants its requests. */
    const inboxes = new Set<string>();
    proxy.lie = (packet, link) => {
      const { way, subject, reply } = packet;
      if (withheld !== undefined && subject.startsWith("$JS.ACK.THSM_REQ.")) {
        withheld.push(() => link.pass(packet));
        return [];
      }
      const isQuestion = subject === "$JS.API.CONSUMER.MSG.NEXT.THSM_REQ.node-n1";
      if (isQuestion) inboxes.add(reply);
      const isDelivery = way === "down" && reply.startsWith("$JS.ACK.THSM_REQ.");
      if (isDelivery && !isSilent) deliveries += 1;
      return isSilent && (isQuestion || isDelivery || inboxes.has(subject)) ? [] : [packet];
    };
    const members = await readFile(join(harness.dir, "cluster.toml"), "utf8");
    const port = new URL(harness.server.url).port;
    const behind = members.replaceAll(`:${port}`, `:${proxy.port}`);
    await writeFile(join(harness.dir, "behind.toml"), behind);
    const config = await harness.configure("n1");
    const text = await readFile(config, "utf8");
    await writeFile(config, text.replace('"cluster.toml"', '"behind.toml"'));
    node = await startServing(config);
  });
  after(async () => {
    proxy.close();
    await harness.stop();
  });

  it("are answered anyway, and get the same answer when the consumer delivers them later", async () => {
    const alice = await harness.client("alice");
    const key = await alice.establish(testKey(1024), ["n1"]);
    isSilent = true;
    const asked = [await alice.ask(key.id), await alice.ask(key.id)];
    isSilent = false;
    await eventually("the consumer", () => deliveries >= asked.length);
    await alice.ask(key.id);
    for (const { request, message } of asked) {
      expect((await alice.answerOf("n1", request))?.message.hash).to.equal(message.hash);
    }
  });

  it("are answered before the consumer has delivered another client's flood", async () => {
    const [alice, bob] = [await harness.client("alice"), await harness.connect("bob")];
    const key = await alice.establish(testKey(1024), ["n1"]);
    const subject = `thsm.v1.req.bob.${"A".repeat(22)}.0`;
    // The consumer then stops at its limit of 1024 unacknowledged entries.
    withheld = [];
    node.child.kill("SIGSTOP");
    // More than 2048 must remain beyond those, or the node no longer counts as behind.
    for (let i = 0; i < 4000; i++) bob.publish(subject, "junk");
    await bob.request(subject, "junk", { timeout: 30_000 });
    node.child.kill("SIGCONT");
    const { request, message } = await alice.ask(key.id);

    for (const pass of withheld) pass();
    withheld = undefined;
    const { consumers } = await jetstreamManager(await harness.connect("n1"), { checkAPI: false });
    await eventually("the consumer", async () => {
      const info = await consumers.info("THSM_REQ", "node-n1");
      return info.num_pending + info.num_ack_pending === 0;
    });
    expect((await alice.answerOf("n1", request))?.message.hash).to.equal(message.hash);
  });
});
