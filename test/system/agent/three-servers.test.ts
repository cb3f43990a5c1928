/** Three servers with agents, on each release of nats-server from 2.10 on. */
import { randomBytes } from "node:crypto";
import { expect } from "chai";
import { renewCertificates } from "../../../src/cli/cluster-renew.js";
import { connect, observeAgents } from "../../../src/client/index.js";
import { isConnected } from "../../../src/streams/connection.js";
import { greetings } from "../../../src/streams/greetings.js";
import { limitsFor } from "../../../src/streams/settings.js";
import { AgentCluster } from "../../support/agents.js";
import { failure } from "../../support/errors.js";
import { natsServers, versionOf } from "../../support/nats-servers.js";
import { isSlow } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";

const nodes = ["n1", "n2", "n3"];
const recent = natsServers.filter((binary) => !versionOf(binary).startsWith("2.9."));

for (const binary of recent.length > 0 ? recent : natsServers) {
  describe(`three agents beside nats-server ${versionOf(binary)}`, function () {
    this.timeout(180_000);
    const site = new AgentCluster({ servers: 3, binary });
    const step = procedure();
    const findings = async (): Promise<string[]> => {
      const found = await observeAgents(
        site.cluster,
        await site.connect("op"),
        await greetings(site.cluster.servers, 30_000),
      );
      return found.findings.map(({ code, text }) => `${code} ${/server (s\d)/.exec(text)?.[1]}`);
    };
    after(() => site.close());

    step("create replicated streams that divide the storage", async () => {
      await site.install();
      await site.start();
      const { config } = await (await site.manager()).streams.info("THSM_SHARE");
      expect(config).to.include({ num_replicas: 3, max_bytes: limitsFor(64 << 20).shares });
    });

    step("fail no signature while all servers load new certificates and rosters", async () => {
      site.startNodes();
      await site.until("the nodes", () =>
        nodes.every((node) => site.logs.get(node)?.includes('"serving"')),
      );
      const client = await connect({ configFile: site.at("alice/client.toml") });
      try {
        const { keyId } = await client.generateKey({
          token: "zones",
          label: "k",
          algorithm: "ed25519",
        });
        const session = await client.openSession("zones", "test");
        const done = new AbortController();
        const sign = async (): Promise<void> => {
          while (!done.signal.aborted)
            await session.sign({ keyId, encoding: "eddsa", data: randomBytes(32) });
        };
        const change = async (): Promise<void> => {
          await renewCertificates(site.dir);
          await site.until("the route certificates", () =>
            site.servers.every((name) =>
              /certificate-renewed.*route\.crt/.test(site.logs.get(`agent-${name}`) ?? ""),
            ),
          );
          for (let i = 0; i < (isSlow ? 10 : 1); i++) {
            await site.adopt(await site.adding("client", `c${i}`));
            await site.applied();
          }
        };
        await Promise.all([sign(), change().finally(() => done.abort())]);
      } finally {
        await client.close();
        for (const node of nodes) await site.stop(node);
      }
    });

    step("admit a new node, disconnect the retired one, and keep other connections", async () => {
      const each = (name: string) => Promise.all([0, 1, 2].map((i) => site.connect(name, i)));
      const [retired, kept] = [
        await each("n3"),
        [...(await each("alice")), ...(await each("aud"))],
      ];
      const ids = kept.map(({ info }) => info!.client_id);
      const change = await site.adding("node", "n4");
      await failure(site.connect("n4"), "ERR_BROKER_UNREACHABLE");
      await site.adopt({ ...change, replaces: "n3" });
      await site.applied();
      await each("n4");
      await site.until("n3 to be disconnected", () => !retired.some(isConnected));
      await Promise.all(retired.map((one) => one.close()));
      await failure(site.connect("n3", 2), "ERR_BROKER_UNREACHABLE");
      for (const one of kept) {
        const reply = await one.request("$JS.API.DIRECT.GET.THSM_KEY.thsm.v1.key.roster", "", {
          timeout: 30_000,
        });
        expect(reply.string()).to.include("roster-adopted");
      }
      expect(kept.map(({ info }) => info!.client_id)).to.deep.equal(ids);
      const { consumers } = await site.manager();
      for (const stream of ["THSM_REQ", "THSM_DEAL"]) {
        await site.until(`the consumers of ${stream}`, async () => {
          const names = (await consumers.list(stream).next()).map(({ name }) => name);
          return names.toSorted().join() === "node-n1,node-n2,node-n4";
        });
      }
    });

    step("grow the streams without a restart, once all servers allow it", async () => {
      const { streams } = await site.manager();
      const raise = async (server: string): Promise<void> => {
        const { code, text } = await site.thsm(
          `${server}/agent.toml`,
          "agent",
          "set",
          "--storage",
          "256MiB",
        );
        expect(code, text).to.equal(0);
      };
      await Promise.all([raise("s1"), raise("s2")]);
      await site.until("a warning", async () => (await findings()).join() === "agent-warning s3");
      expect((await streams.info("THSM_REQ")).config.max_bytes).to.equal(
        limitsFor(64 << 20).requests,
      );
      await raise("s3");
      await site.until(
        "growth",
        async () => (await streams.info("THSM_KEY")).config.max_bytes === limitsFor(256 << 20).keys,
      );
      expect((await streams.info("THSM_SHARE")).config.max_bytes).to.equal(
        limitsFor(256 << 20).shares,
      );
    });

    step("name a server whose agent is down or cannot apply the roster", async () => {
      await site.stop("agent-s1");
      await site.stop("agent-s2");
      site.startAgent("s2", [], { THSM_NATS_SERVER: "/bin/false" });
      await site.adopt({ retire: ["bob"] });
      await site.until(
        "findings",
        async () => (await findings()).join() === "agent-down s1,agent-behind s2,agent-warning s2",
      );
      await site.connect("bob", 1);
      await failure(site.connect("bob", 2), "ERR_BROKER_UNREACHABLE");
    });
  });
}
