import { join } from "node:path";
import { expect } from "chai";
import { silentLogger as log } from "../../src/log.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import { consume } from "../../src/streams/access/consume.js";
import { nodeConsumer } from "../../src/streams/layout/settings.js";
import { startCluster } from "../support/cluster.js";
import { eventually } from "../support/eventually.js";
import { NatsProxy } from "../support/proxy.js";
import { replacements } from "../support/replace.js";

describe("a node whose consumer does not respond", () => {
  const replace = replacements();

  it("repeats its pull request even if the system clock is set back", async () => {
    const cluster = await startCluster({ nodes: ["n1", "n2"] });
    const proxy = await NatsProxy.start(cluster.server.url);
    const [servers, loginFile] = [[`nats://127.0.0.1:${proxy.port}`], join(cluster.dir, "n1.nk")];
    const connection = await connectNats({ servers, name: "n1", loginFile, log });
    const [stop, now] = [new AbortController(), Date.now];
    let pulls = 0;
    proxy.lie = (packet) => {
      if (!packet.subject.includes(".MSG.NEXT.") || ++pulls > 1) return [packet];
      replace.value(Date, "now", () => now() - 7_200_000);
      return [];
    };
    const consuming = consume({
      connection,
      stream: "THSM_DEAL",
      consumer: nodeConsumer("n1"),
      log,
      signal: stop.signal,
      handle: () => undefined,
      ignore: () => undefined,
    });
    try {
      await eventually("a second pull", () => pulls > 1);
      expect(Date.now()).to.be.below(now());
    } finally {
      stop.abort();
      await consuming;
      await connection.close();
      proxy.close();
      await cluster.stop();
    }
  });
});
