/** A node whose consumer has no leader, as for seconds after a NATS server was lost, or is far behind. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { eventually } from "../support/eventually.js";
import { testKey } from "../support/keys.js";
import { NatsProxy } from "../support/proxy.js";
import { startHarness, startServing, type Harness, type NodeProcess } from "./harness.js";

describe("signing requests that no NATS consumer delivers to a node", function () {
  this.timeout(60_000);
  let harness: Harness;
  let proxy: NatsProxy;
  let node: NodeProcess;
  /** The consumer's deliveries, while they are withheld. */
  let withheld: (() => void)[] | undefined;

  before(async () => {
    harness = await startHarness();
    proxy = await NatsProxy.start(harness.server.url);
    proxy.lie = (packet, link) => {
      const isDelivery = packet.way === "down" && packet.reply.startsWith("$JS.ACK.THSM_REQ.");
      if (withheld === undefined || !isDelivery) return [packet];
      withheld.push(() => link.pass(packet));
      return [];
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

  function deliver(): void {
    for (const pass of withheld ?? []) pass();
    withheld = undefined;
  }

  it("are answered anyway, and get the same answer when the consumer delivers them later", async () => {
    const alice = await harness.client("alice");
    const key = await alice.establish(testKey(1024), ["n1"]);
    withheld = [];
    const asked = [await alice.ask(key.id), await alice.ask(key.id)];
    await eventually("the consumer", () => withheld!.length >= asked.length);
    deliver();
    await alice.ask(key.id);
    for (const { request, message } of asked) {
      expect((await alice.answerOf("n1", request))?.message.hash).to.equal(message.hash);
    }
  });

  it("are answered before the consumer has delivered another client's flood", async () => {
    const [alice, bob] = [await harness.client("alice"), await harness.connect("bob")];
    const key = await alice.establish(testKey(1024), ["n1"]);
    const subject = `thsm.v1.req.bob.${"A".repeat(22)}.0`;
    withheld = [];
    node.child.kill("SIGSTOP");
    for (let i = 0; i < 4000; i++) bob.publish(subject, "junk");
    await bob.request(subject, "junk", { timeout: 30_000 });
    node.child.kill("SIGCONT");
    const { request, message } = await alice.ask(key.id);
    deliver();
    await alice.ask(key.id);
    expect((await alice.answerOf("n1", request))?.message.hash).to.equal(message.hash);
  });
});
