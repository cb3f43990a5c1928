import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { connect } from "nats";
import { silentLogger as log } from "../../src/base/log.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import { consume } from "../../src/streams/access/consume.js";
import { nodeConsumer } from "../../src/streams/layout/settings.js";
import { startCluster } from "../support/cluster.js";
import { eventually } from "../support/eventually.js";
import { startNatsServer } from "../support/nats-server.js";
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

describe("a consumer whose handler throws", () => {
  it("logs the error once, and delivers the next message", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-consume-"));
    const config = `host: 127.0.0.1\njetstream { store_dir: "${dir}" }\n`;
    const server = await startNatsServer({ dir, config });
    const connection = await connect({ servers: server.url });
    const [stop, warnings] = [new AbortController(), [] as object[]];
    let calls = 0;
    try {
      const manager = await jetstreamManager(connection);
      await manager.streams.add({ name: "THSM_DEAL", subjects: ["junk"] });
      await manager.consumers.add("THSM_DEAL", { durable_name: "n1", ack_policy: "explicit" });
      for (let i = 0; i < 2; i++) connection.publish("junk");
      void consume({
        connection,
        stream: "THSM_DEAL",
        consumer: "n1",
        log: { ...log, warn: (fields: object) => void warnings.push(fields) },
        signal: stop.signal,
        handle: () => undefined,
        ignore() {
          calls += 1;
          throw new Error("a fault of the handler");
        },
      });
      await eventually("both messages", () => calls === 2);
      expect(warnings).to.have.lengthOf(1);
      expect(warnings[0]).to.include({ event: "cannot-consume" });
    } finally {
      stop.abort();
      await connection.close();
      await server.stop();
      await rm(dir, { recursive: true });
    }
  });
});
