/** @module One of three NATS servers has a damaged copy of THSM_KEY. */
import { existsSync } from "node:fs";
import { readdir, rm } from "node:fs/promises";
import type { JetStreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { CopyReader } from "../../../src/agent/replica/copy.js";
import { streamFolder } from "../../../src/deployment/server-store.js";
import { clusterStatus } from "../../../src/health/index.js";
import { AgentCluster } from "../../support/agents.js";
import { needs, slow } from "../../support/needs.js";
import { runsAll } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";
import { blockAccidents as accidents, blocksIn, elect as electIn, split } from "./replicas.js";

const kinds = [
  "loses its oldest block",
  "loses its newest block",
  "has a truncated block",
  "has a changed byte",
] as const;
type Accident = (typeof kinds)[number];

describe("a damaged replica of THSM_KEY on one of three NATS servers", function () {
  this.timeout(400_000);
  const site = new AgentCluster({ servers: 3, syncAlways: true });
  const step = procedure();
  const labels: string[] = [];
  let manager: JetStreamManager;

  const folder = (server: string) => streamFolder(site.path(server, "store"), "THSM_KEY");
  const copyOf = (server: string) => new CopyReader(folder(server)).read();
  const status = () =>
    site.until("a status that has heard every agent", async () => {
      const seen = await clusterStatus(site.path("op/operator.toml"));
      return seen.agents?.length === 3 ? seen : undefined;
    });
  const warns = (server: string, text: string) =>
    site.until(text, async () => (await site.state(server))?.warnings.join().includes(text));
  const asides = async () =>
    (await readdir(site.path("s3/store"))).filter((name) => name.startsWith("damaged-")).toSorted();
  const leader = async () =>
    (await manager.streams.info("THSM_KEY").catch(() => undefined))?.cluster?.leader;
  const permitRepair = () => site.thsmAs("s3/agent.toml", "agent", "set", "--repair");
  /** Restarts it as systemd would. */
  const startS3 = (): void => {
    const server = site.startServer("s3");
    server.once("exit", () => server.killed || startS3());
  };

  const blocks = (server: string) => blocksIn(folder(server));
  async function generate(): Promise<void> {
    labels.push(`k${labels.length}`);
    const flags = ["--label", labels.at(-1)!, "--algorithm", "ed25519"];
    const { code, text } = await site.thsmAs("alice/client.toml", "key", "generate", ...flags);
    expect(code, text).to.equal(0);
  }
  /** A new client must find the oldest and the newest key. `until` allows the two minutes that the manual states. */
  const signs = () =>
    site.until("signatures", async () => {
      for (const label of new Set([labels[0]!, labels.at(-1)!])) {
        await rm(site.path("sig"), { force: true });
        const args = ["sign", "--key", label, "-o", site.path("sig"), site.path("op/cluster.toml")];
        if ((await site.thsmAs("alice/client.toml", ...args)).code !== 0) return false;
      }
      return true;
    });
  const agreed = () =>
    site.until("equal copies", async () => {
      if (site.servers.some((one) => existsSync(site.path(one, "agent.isolated"))))
        return undefined;
      const copies = await Promise.all(site.servers.map(copyOf)).catch(() => []);
      const isSame = copies.every(({ summary, fault }) => !fault && summary === copies[0]!.summary);
      return isSame ? copies[0] : undefined;
    });
  const elect = (server: string) => electIn(site, "THSM_KEY", server);
  /** As after fsck. The agent starts last, so that the server can take its role first. */
  async function restartWith(
    accident: Accident,
    role: string,
    meanwhile?: () => Promise<void>,
  ): Promise<void> {
    await site.stop("agent-s3", "SIGTERM");
    await site.stop("s3", "SIGTERM");
    await split((await blocks("s3")).at(-1)!, "THSM_KEY");
    await accidents[accident](await blocks("s3"));
    startS3();
    await elect(role === "leader" ? "s3" : "s1");
    await meanwhile?.();
    site.startAgent("s3");
  }

  before(async () => {
    await site.install();
    await site.start();
    await site.startServing();
    manager = await site.manager();
    await generate();
    await generate();
  });
  after(() => site.close());

  const all = kinds.flatMap((one): [Accident, string][] => [
    [one, "leader"],
    [one, "follower"],
  ]);
  for (const [accident, role] of runsAll ? all : all.slice(0, 1)) {
    step(`is replaced automatically if the ${role} ${accident}`, async () => {
      const [whole, { length }] = [await agreed(), await asides()];
      await restartWith(accident, role);
      const [copy] = await Promise.all([agreed(), signs()]);
      expect(copy.summary).to.equal(whole.summary);
      const kept = (await asides()).slice(length);
      expect(kept).to.have.lengthOf(1);
      const { last } = await new CopyReader(site.path("s3/store", kept[0]!, "THSM_KEY")).read();
      expect(last).to.be.above(0);
      await warns("s3", kept[0]!);
      expect((await permitRepair()).text).to.not.include("damaged");
      await elect("s3");
      await generate();
    });
  }

  step(
    "is repaired so that a node can start while the repaired server leads the stream",
    async () => {
      await site.stop("n1");
      await site.startServing(["n1"]);
    },
  );

  needs(slow).using(step)(
    "causes no loss of a key event that the stream's leader acknowledged while its replica was truncated",
    async () => {
      const { last } = await agreed();
      await restartWith("has a truncated block", "leader", async () => {
        await site.publishStep(site.step(await site.adding("operator", "early"), []));
      });
      expect((await agreed()).last).to.equal(last + 1);
      await signs();
      await permitRepair();
    },
  );

  step(
    "is detected while the server runs, and the server's container then restarts the server",
    async () => {
      await site.stop("agent-s3", "SIGTERM");
      await site.stop("s3", "SIGTERM");
      site.startAgent("s3", ["--supervise"]);
      await elect("s3");
      const whole = await agreed();
      await accidents["has a changed byte"](await blocks("s3"));
      await warns("s3", "was damaged, and");
      expect((await agreed()).summary).to.equal(whole.summary);
    },
  );

  step(
    "is not replaced automatically a second time, but then neither leads the stream nor serves reads, and thsm status reports it",
    async () => {
      const before = await asides();
      await restartWith("loses its oldest block", "leader");
      await warns("s3", "it was damaged before");
      await site.until("another leader", async () => /s[12]/.test((await leader()) ?? ""));
      // A change of its configuration must not cost the isolated server its JetStream API.
      await site.changeRoster(await site.adding("operator", "op2"));
      await site.applied();
      const readers = await Promise.all([0, 1, 2].map((server) => site.connect("op", server)));
      await site.until("the API through s3", () =>
        readers[2]!.request("$JS.API.STREAM.INFO.THSM_KEY").catch(() => undefined),
      );
      await site.until("the routes of s3", () =>
        readers[2]!.request("$JS.API.DIRECT.GET.THSM_KEY", '{"seq":1}').catch(() => undefined),
      );
      expect(readers[2]!.info?.jetstream).to.not.equal(true);
      for (let i = 0; i < 90; i++) {
        const reader = readers[i % 3]!;
        const reply = await reader.request("$JS.API.DIRECT.GET.THSM_KEY", '{"seq":1}', {
          timeout: 30_000,
        });
        expect(reply.headers?.get("Nats-Sequence")).to.equal("1");
      }
      await signs();
      await generate();
      const {
        standing: { summary },
        findings,
      } = await status();
      expect(summary)
        .to.match(/NATS servers: .*damaged: s3$/)
        .and.not.match(/servers: .*1 may fail/);
      expect(findings.find(({ code }) => code === "replica-damaged")?.text).to.match(
        /s3.*thsm agent set --repair.*do not empty/,
      );
      expect(await asides()).to.deep.equal(before);
    },
  );

  needs(slow).using(step)(
    "still votes in leader elections while a second server is down",
    async () => {
      await site.stop("s2");
      await signs();
      await warns("s3", "fewer than two other servers");
      site.startServer("s2");
      await warns("s3", "it was damaged before");
    },
  );

  step(
    "is not replaced automatically while a second replica is damaged, but is replaced on request",
    async () => {
      const before = await asides();
      await accidents["has a changed byte"](await blocks("s2"));
      await warns("s2", "fewer than two other servers");
      await warns("s3", "fewer than two other servers");
      const requested = permitRepair();
      await signs();
      expect((await status()).standing.servers.damaged).to.deep.equal(["s2", "s3"]);
      expect(await asides()).to.deep.equal(before);
      const whole = await copyOf("s1");
      // The same change restores the byte.
      await accidents["has a changed byte"](await blocks("s2"));
      expect((await agreed()).summary).to.equal(whole.summary);
      await requested;
      expect(await asides()).to.have.lengthOf(before.length + 1);
      await signs();
    },
  );

  needs(slow).using(step)("is replaced when an administrator empties the store", async () => {
    const whole = await agreed();
    for (const file of await blocks("s3")) await rm(file);
    await warns("s3", "it was damaged before");
    await site.stop("s3", "SIGTERM");
    await rm(site.path("s3/store/jetstream"), { recursive: true });
    startS3();
    expect((await agreed()).summary).to.equal(whole.summary);
  });
});
