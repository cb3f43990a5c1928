/** @module Reading and publishing, where the releases of nats-server differ. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { Publisher } from "../../../src/streams/access/publish.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { knownVulnerabilities } from "../../../src/streams/connection/server-versions.js";
import { startCluster } from "../../support/cluster.js";
import { eventually } from "../../support/eventually.js";
import { natsServers, outlastsFullDisk, versionOf } from "../../support/nats-servers.js";
import { fillDisk, serverOnSmallDisk } from "../../support/small-disk.js";
import { request } from "../../streams/messages.js";
import { describeReplay } from "../../streams/replay-suite.js";
import { findNatsServer } from "../../../src/admin/dev/programs.js";
import { needs, need } from "../../support/needs.js";

// The fast tier covers the first one.
needs(need(natsServers.length > 2, "bin/setup --with-nats-servers")).note(
  "the tests on other releases of nats-server",
);

for (const binary of natsServers.filter((one) => one !== findNatsServer())) describeReplay(binary);

describe("a JetStream API call that a client names as its reply subject", () => {
  for (const binary of natsServers) {
    it(`deletes a stream on ${binary} if and only if that release is listed as vulnerable`, async () => {
      const cluster = await startCluster({ natsServer: () => binary, nodes: ["n1", "n2"] });
      try {
        const eve = await cluster.connect("eve");
        const reader = new StreamReader(await cluster.connect("op"));
        const isDeleted = async (): Promise<boolean> =>
          (await reader.state("THSM_KEY")) === undefined;
        const get = "$JS.API.DIRECT.GET.THSM_KEY";
        eve.publish(get, '{"seq":1}', { reply: "$JS.API.STREAM.DELETE.THSM_KEY" });
        if (knownVulnerabilities(versionOf(binary)) === undefined) {
          // The server answers direct gets in order.
          await eve.request(get, '{"seq":1}', { timeout: 20_000 });
          expect(await isDeleted()).to.equal(false);
        } else {
          await eventually("the stream's deletion", isDeleted);
        }
      } finally {
        await cluster.stop();
      }
    });
  }
});

describe("a member that publishes into a stream", () => {
  for (const binary of natsServers.filter(outlastsFullDisk)) {
    it(`reports which server's disk is full when ${binary} cannot store the message`, async () => {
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
