/** @module Trimming while one of three NATS servers is down. */
import { expect } from "chai";
import { jetstream } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { runArchive } from "../../../src/audit/index.js";
import { infoOf } from "../../../src/streams/layout/shrink.js";
import { AgentCluster } from "../../support/agents.js";
import { natsServers } from "../../support/nats-servers.js";
import { procedure } from "../../support/steps.js";

function threeServers(isMigrated: boolean) {
  const site = new AgentCluster({
    servers: 3,
    isArchiving: true,
    isMigrated,
    binary: natsServers.at(-1)!,
  });
  let operator: NatsConnection;
  before(async () => {
    await site.install();
    await site.start();
    operator = await site.connect("op");
  });
  after(() => site.close());

  const info = () =>
    site.until("a leader", () => infoOf(operator, "THSM_AUDIT").catch(() => undefined));
  const logged = (pattern: RegExp) =>
    site.until(String(pattern), () => pattern.exec([...site.logs.values()].join(""))?.[0]);

  async function fillTo(fraction: number): Promise<void> {
    const { state, config } = await info();
    const filler = Buffer.alloc(50_000);
    for (let bytes = state.bytes; bytes < fraction * config.max_bytes; bytes += filler.length)
      await jetstream(operator).publish("thsm.v1.audit.operator.op", filler, { timeout: 30_000 });
  }

  async function archiveAndStopServer(): Promise<void> {
    const configFile = site.path("aud", "auditor.toml");
    const run = await runArchive({ configFile, directory: site.path("archive"), isForced: true });
    expect(run.receipt).to.equal("stored");
    await site.stop("s3", "SIGINT");
    await site.until("the server's absence", async () =>
      (await info()).cluster?.replicas?.some(
        ({ name, offline, active }) => name === "s3" && (offline || active === 0 || active > 3e9),
      ),
    );
  }

  return { site, info, logged, fillTo, archiveAndStopServer };
}

describe("the trimming of streams on three NATS servers", function () {
  this.timeout(180_000);
  const { site, info, logged, fillTo, archiveAndStopServer } = threeServers(false);

  it("gives a server that has missed a trim the same entries as the others", async () => {
    await fillTo(0.6);
    await archiveAndStopServer();
    await fillTo(0.76);
    expect(await logged(/trim-postponed|stream-trimmed/)).to.equal("stream-trimmed");
    for (const server of site.servers) await site.stop(`agent-${server}`, "SIGTERM");
    await fillTo(0.9);
    const { first_seq, last_seq, messages } = (await info()).state;
    expect(first_seq).to.be.above(1);
    site.startServer("s3");
    const operator = await site.connect("op");
    // Only the leader reports its state.
    await site.until("s3 to lead", async () => {
      const { leader, replicas = [] } = (await info()).cluster ?? {};
      if (leader && leader !== "s3" && replicas.every(({ current }) => current))
        await operator.request("$JS.API.STREAM.LEADER.STEPDOWN.THSM_AUDIT", "", {
          timeout: 30_000,
        });
      return leader === "s3";
    });
    expect((await info()).state).to.include({ first_seq, last_seq, messages });
    await fillTo(0.95);
  });
});

describe("the trimming of streams from an earlier release on three NATS servers", function () {
  this.timeout(180_000);
  const { site, info, logged, fillTo, archiveAndStopServer } = threeServers(true);
  const step = procedure();

  step("waits for a server that is down", async () => {
    await fillTo(0.6);
    await archiveAndStopServer();
    await fillTo(0.8);
    expect(await logged(/trim-postponed|stream-trimmed/)).to.equal("trim-postponed");
    expect((await info()).state.first_seq).to.equal(1);
    site.startServer("s3");
    await logged(/stream-trimmed/);
  });

  step(
    "continues without the absent server before full streams stop signing, and reports that server",
    async () => {
      await archiveAndStopServer();
      const before = (await info()).state.first_seq;
      await fillTo(0.92);
      await logged(/trimmed-without-a-server.*"servers":"[^"]*s3/);
      await site.until("the trim", async () => (await info()).state.first_seq > before);
    },
  );
});
