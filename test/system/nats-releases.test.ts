/** @module Reading and publishing, where the releases of nats-server differ. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { Publisher } from "../../src/streams/publish.js";
import { StreamReader } from "../../src/streams/read.js";
import { startCluster } from "../support/cluster.js";
import { natsServers, outlastsFullDisk } from "../support/nats-servers.js";
import { fillDisk, serverOnSmallDisk } from "../support/small-disk.js";
import { request } from "../streams/messages.js";
import { describeReplay } from "../streams/replay-suite.js";

// The fast tier covers the first one.
for (const binary of natsServers.slice(1)) describeReplay(binary);

describe("a publisher", () => {
  for (const binary of natsServers.filter(outlastsFullDisk)) {
    it(`says whose disk is full when ${binary} stores nothing`, async () => {
      const scripts = await mkdtemp(join(tmpdir(), "thsm-publish-"));
      const small = await serverOnSmallDisk(scripts, binary, 0);
      const cluster = await startCluster({ natsServer: () => small, nodes: ["n1", "n2"] });
      const connection = await cluster.connect("alice");
      const publisher = new Publisher(connection, new StreamReader(connection), "alice");
      try {
        await fillDisk(cluster.server.pid, join(cluster.dir, "store-0"));
        // The last page of a file has room.
        const text = "x".repeat(4096);
        const message = request(cluster.key("alice"), { text });
        const error = await publisher.publish(message, { timeoutMs: 3000 }).catch(String);
        // From 2.12 on the server says nothing.
        const expected = /v2\.1[01]\./.test(binary)
          ? /disk of a NATS server is full .*free some space/
          : /no acknowledgement/;
        expect(error).to.match(expected);
      } finally {
        publisher.close();
        await cluster.stop();
        await rm(scripts, { recursive: true });
      }
    });
  }
});
