/** Three servers with agents, on the newest nats-server. In test:all, on each release from 2.10 on. */
import { randomBytes } from "node:crypto";
import { expect } from "chai";
import { renewCertificates } from "../../../src/admin/cluster/renew.js";
import { connect } from "../../../src/client/index.js";
import { isConnected } from "../../../src/streams/connection/connection.js";
import { greetings } from "../../../src/streams/connection/greetings.js";
import { limitsFor } from "../../../src/streams/layout/settings.js";
import { keptStreams } from "../../../src/streams/wire/subjects.js";
import { AgentCluster } from "../../support/agents.js";
import { failure } from "../../support/errors.js";
import { natsServers, versionOf } from "../../support/nats-servers.js";
import { needs, slow } from "../../support/needs.js";
import { reportOnN1 } from "../../support/reports.js";
import { isSlow } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";
import { checkAgents, observeAgents } from "../../../src/health/cluster/agents.js";
import type { ClusterStatus } from "../../../src/health/index.js";
import { messageHeaders } from "../../../src/streams/connection/headers.js";
import { View } from "../../../src/health/cluster/view.js";

const nodes = ["n1", "n2", "n3"];
const storage = 32 << 20;
const recent = natsServers.filter((binary) => !versionOf(binary).startsWith("2.9."));
const all = recent.length > 0 ? recent : natsServers;

for (const binary of all) {
  const title = `the agents of three NATS servers, on nats-server ${versionOf(binary)},`;
  needs(binary !== all.at(-1) && slow).describe(title, function () {
    this.timeout(180_000);
    const site = new AgentCluster({ servers: 3, binary, storage: storage / 4 });
    const step = procedure();
    const findings = async (): Promise<string[]> => {
      const greeted = await greetings(site.cluster.servers, 30_000);
      const agents = await observeAgents(site.cluster, await site.connect("op"), greeted);
      return checkAgents(new View(site.cluster, { greetings: greeted, agents })).map(
        ({ code, text }) => `${code} ${/server (s\d)/.exec(text)?.[1]}`,
      );
    };
    after(() => site.close());

    step("create replicated streams, and divide the configured storage among them", async () => {
      await site.install();
      await site.start();
      const { config } = await (await site.manager()).streams.info("THSM_SHARE");
      expect(config).to.include({ num_replicas: 3, max_bytes: limitsFor(storage / 4).shares });
    });

    step("fail no signature while all servers load new certificates and rosters", async () => {
      await site.startServing();
      const client = await connect({ configFile: site.path("alice/client.toml") });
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
          await renewCertificates(site.root);
          await site.until("the route certificates", () =>
            site.servers.every((name) =>
              /certificate-renewed.*route\.crt/.test(site.logs.get(`agent-${name}`) ?? ""),
            ),
          );
          for (let i = 0; i < (isSlow ? 10 : 1); i++) {
            await site.changeRoster(await site.adding("client", `c${i}`));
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
      await site.changeRoster({ ...change, replaces: "n3" });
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
      for (const [stream, expected] of [
        ["THSM_REQ", "nodes"],
        ["THSM_DEAL", "node-n1,node-n2,node-n4"],
      ] as const) {
        await site.until(`the consumers of ${stream}`, async () => {
          const names = (await consumers.list(stream).next()).map(({ name }) => name);
          return names.toSorted().join() === expected;
        });
      }
    });

    step("grow the streams without a restart, once all servers allow it", async () => {
      const { streams } = await site.manager();
      const raise = async (server: string): Promise<void> => {
        const { code, text } = await site.thsmAs(
          `${server}/agent.toml`,
          "agent",
          "set",
          "--storage",
          "32MiB",
        );
        expect(code, text).to.equal(0);
      };
      await Promise.all([raise("s1"), raise("s2")]);
      await site.until("a warning", async () => (await findings()).join() === "agent-warning s3");
      expect((await streams.info("THSM_REQ")).config.max_bytes).to.equal(
        limitsFor(storage / 4).requests,
      );
      await raise("s3");
      await site.until(
        "growth",
        async () => (await streams.info("THSM_KEY")).config.max_bytes === limitsFor(storage).keys,
      );
      expect((await streams.info("THSM_SHARE")).config.max_bytes).to.equal(
        limitsFor(storage).shares,
      );
    });

    step(
      "turn eviction on for the streams once a majority of the servers is configured to evict",
      async () => {
        const { streams } = await site.manager();
        const modes = async (): Promise<string> => {
          const infos = await Promise.all(keptStreams.map((name) => streams.info(name)));
          return infos.map(({ config }) => config.discard).join();
        };
        const choose = async (server: string): Promise<void> => {
          const flags = ["agent", "set", "--when-full", "evict"];
          const { code, text } = await site.thsmAs(`${server}/agent.toml`, ...flags);
          expect(code, text).to.equal(0);
        };
        await choose("s1");
        await site.until("a warning", async () => (await findings()).join() === "agent-warning s1");
        expect(await modes()).to.equal("new,new,new,new");
        await choose("s2");
        await site.until("eviction", async () => (await modes()) === "new,old,old,old");
        await choose("s3");
        await site.until("no warning", async () => (await findings()).length === 0);
      },
    );

    step(
      "store an unresolved report of misbehaviour again before a flood of THSM_AUDIT evicts it",
      async () => {
        const [alice, n1, { streams }] = [
          await site.connect("alice"),
          await site.connect("n1"),
          await site.manager(),
        ];
        const flood = async (capacities: number): Promise<void> => {
          const junk = Buffer.alloc(120_000);
          for (let sent = 0; sent < capacities * limitsFor(storage).audit; sent += junk.length)
            await n1.request("thsm.v1.audit.node.n1", junk, { timeout: 30_000 });
        };
        await flood(1);
        const message = reportOnN1(site.keys.get("alice")!);
        const [{ subject, payload }, headers] = [message, messageHeaders(message)];
        const { seq } = (await alice.request(subject, payload, { headers, timeout: 30_000 })).json<{
          seq: number;
        }>();
        await flood(0.85);
        await site.until("a copy", () => [...site.logs.values()].join().includes("stored-again"));
        await flood(0.3);
        expect((await streams.info("THSM_AUDIT")).state.first_seq).to.be.above(seq);
        const as = ["--as", site.path("op/operator.toml")];
        const { stdout } = await site.thsmAs("op/operator.toml", "--json", "status", ...as);
        const status = JSON.parse(stdout.toString()) as ClusterStatus;
        expect(status.blames.map(({ node }) => node)).to.deep.equal(["n1"]);
        expect(status.findings.filter(({ code }) => code.startsWith("stream-"))).to.deep.equal([]);
      },
    );

    step("name a server whose agent is down or cannot apply the roster", async () => {
      await site.stop("agent-s1");
      await site.stop("agent-s2");
      site.startAgent("s2", [], { THSM_NATS_SERVER: "/bin/false" });
      await site.changeRoster({ retire: ["bob"] });
      await site.until(
        "findings",
        async () => (await findings()).join() === "agent-down s1,agent-behind s2,agent-warning s2",
      );
      await site.connect("bob", 1);
      await failure(site.connect("bob", 2), "ERR_BROKER_UNREACHABLE");
    });
  });
}
