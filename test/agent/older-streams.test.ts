/** @module The agent brings the streams of release 0.1.0 to the present settings, and keeps their entries. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager, type JetStreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { connect, type NatsConnection } from "nats";
import { consumersOf, StreamKeeper, type StreamGoal } from "../../src/agent/stream-keeper.js";
import { silentLogger } from "../../src/base/log.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { canStopRepublishing } from "../../src/streams/connection/server-versions.js";
import { dealConsumer, limitsFor, streamSettings } from "../../src/streams/layout/settings.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import { eventually } from "../support/eventually.js";
import { startNatsServer, type NatsServer } from "../support/nats-server.js";
import { keyOf } from "../support/rosters.js";

const goal = { agent: { nodes: ["n1"], formerNodes: [] }, rank: 0 } as unknown as StreamGoal;

describe("an agent that finds the streams of release 0.1.0", () => {
  let dir: string;
  let server: NatsServer;
  let connection: NatsConnection;
  let manager: JetStreamManager;
  let keeper: StreamKeeper;

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-older-"));
    server = await startNatsServer({ dir });
    connection = await connect({ servers: server.url, inboxPrefix: "_INBOX_alice" });
    manager = await jetstreamManager(connection);
    const writeOnce = { max_msgs_per_subject: 1, discard_new_per_subject: true };
    for (const { name = "", ...settings } of streamSettings(limitsFor(64 << 20), 1)) {
      const [src = ""] = settings.subjects ?? [];
      await manager.streams.add({
        ...settings,
        name,
        ...(name !== "THSM_DEAL" && { deny_purge: true, republish: { src, dest: `old.${src}` } }),
        ...(name === "THSM_REQ" && { ...writeOnce, max_msg_size: 64 << 10 }),
        ...(name === "THSM_AUDIT" && { max_msg_size: 128 << 10 }),
      });
    }
    await manager.consumers.add("THSM_REQ", {
      ...dealConsumer("n1"),
      filter_subject: "thsm.v1.req.>",
    });
    keeper = new StreamKeeper(connection, manager, join(dir, "marker"), silentLogger);
  });
  afterEach(async () => {
    await connection.close();
    await server.kill();
    await rm(dir, { recursive: true });
  });

  it("changes their settings, and removes each node's consumer of the requests", async () => {
    await keeper.maintain(goal);
    const { config } = await manager.streams.info("THSM_REQ");
    expect(config).to.include({ max_msgs_per_subject: -1, max_msg_size: 160 << 10 });
    expect((await manager.streams.info("THSM_AUDIT")).config.max_msg_size).to.equal(512 << 10);
    for (const stream of ["THSM_REQ", "THSM_AUDIT", "THSM_KEY"]) {
      const { republish, discard } = (await manager.streams.info(stream)).config;
      expect(republish === undefined).to.equal(canStopRepublishing(connection.info!.version));
      expect(discard).to.equal("new");
    }
    expect(await consumersOf(connection, "THSM_REQ")).to.deep.equal([]);
    expect(await consumersOf(connection, "THSM_DEAL")).to.deep.equal(["node-n1"]);
  });

  it("lets a request through that has waited for its subject", async () => {
    const publisher = new Publisher(connection, new StreamReader(connection), "alice");
    const publish = (n: number): Promise<{ seq: number }> =>
      publisher.publish(signMessage(keyOf("alice"), "THSM_REQ", "thsm.v1.req.alice.s.1", { n }));
    try {
      await publish(1);
      const { inMsgs } = connection.stats();
      const second = publish(2);
      await eventually("two refusals", () => connection.stats().inMsgs > inMsgs + 1);
      await keeper.maintain(goal);
      expect(await second).to.deep.equal({ seq: 2 });
      expect((await manager.streams.info("THSM_REQ")).state.messages).to.equal(2);
    } finally {
      publisher.close();
    }
  });

  it("leaves a stream alone while a trim has lowered its limit", async () => {
    await manager.streams.update("THSM_AUDIT", { max_msgs: 5 });
    await keeper.maintain(goal);
    expect((await manager.streams.info("THSM_AUDIT")).config.max_msgs).to.equal(5);
  });
});
