/** @module The steps that a signature does not wait for, because each would cost a round trip between sites. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { eventually } from "../support/eventually.js";
import { testKey } from "../support/keys.js";
import { NatsProxy } from "../support/proxy.js";
import { startHarness, startServing } from "./harness.js";

describe("a node with several NATS servers", function () {
  this.timeout(120_000);

  it("answers before it can read the request, and before its earlier answers are acknowledged", async () => {
    const harness = await startHarness();
    const proxies = await Promise.all([1, 2].map(() => NatsProxy.start(harness.server.url)));
    try {
      const file = join(harness.dir, "cluster.toml");
      const servers = JSON.stringify(proxies.map(({ port }) => `nats://127.0.0.1:${port}`));
      await writeFile(
        file,
        (await readFile(file, "utf8")).replace(/^servers = .*/m, `servers = ${servers}`),
      );
      await Promise.all(["n1", "n2"].map((name) => harness.configure(name).then(startServing)));
      const alice = await harness.client("alice");
      const key = await alice.establish(testKey(1024), ["n1", "n2"]);
      await alice.ask(key.id, {}, "n1");
      for (const proxy of proxies) {
        proxy.lie = (packet) =>
          packet.way === "up" || packet.subject.startsWith("thsm.v1.stored.req.") ? [packet] : [];
      }
      for (const request of [alice.request(key.id), alice.request(key.id)]) {
        await alice.send(request);
        const { share } = await eventually("the answer", () => alice.answerOf("n1", request));
        expect(share.kind).to.equal("shares");
      }
    } finally {
      for (const proxy of proxies) proxy.close();
      await harness.stop();
    }
  });
});
