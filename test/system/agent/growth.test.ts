/** @module The copy of full and trimmed streams from one server to three, on each release of nats-server from 2.10 on. */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { expect } from "chai";
import { installAgent } from "../../../src/deployment/agent-files.js";
import { keptStreams } from "../../../src/streams/wire/subjects.js";
import { AgentCluster } from "../../support/agents.js";
import { natsServers, versionOf } from "../../support/nats-servers.js";
import { needs, slow } from "../../support/needs.js";

for (const binary of natsServers.filter((one) => !versionOf(one).startsWith("2.9."))) {
  needs(slow).describe(
    `the move from one NATS server to three, on nats-server ${versionOf(binary)},`,
    function () {
      this.timeout(300_000);
      const site = new AgentCluster({ servers: 3, binary, storage: 128 << 20, whenFull: "evict" });
      const states = async (server: number): Promise<unknown[]> => {
        const connection = await site.connect("op", server);
        return await Promise.all(
          keptStreams.map(async (stream) => {
            const reply = await connection.request(`$JS.API.STREAM.INFO.${stream}`, "", {
              timeout: 5000,
            });
            const { config, state } = reply.json<Record<"config" | "state", object>>();
            // The shared consumer is in memory, so the agents create it again after the copy.
            return [
              { ...config, num_replicas: 0, metadata: 0 },
              { ...state, consumer_count: 0 },
            ];
          }),
        );
      };
      after(() => site.close());

      it("preserves streams that have evicted entries, although the agent is killed during the move", async () => {
        await site.install();
        for (const name of site.servers)
          for (const file of ["agent.toml", "server.conf"]) await rm(site.path(name, file));
        const own = site.settings.get("s1")!;
        await installAgent(site.path("s1"), { ...own, hosts: [own.host] });
        site.startServer("s1");
        site.startAgent("s1");
        await site.until("the consumers", () =>
          /consumer-created.*THSM_DEAL.*node-n3/.test(site.logs.get("agent-s1") ?? ""),
        );
        const n1 = await site.connect("n1");
        for (let count = 0; count < 300; count++)
          await n1.request("thsm.v1.share.n1.junk", randomBytes(400_000), { timeout: 30_000 });
        const before = await states(0);
        expect(JSON.stringify(before)).to.match(/"first_seq":\d\d/);
        await site.stop("s1");
        for (const name of site.servers) {
          await installAgent(site.path(name), {
            ...site.settings.get(name)!,
            isNew: false,
            isGrowing: true,
          });
          site.startServer(name);
          if (name !== "s1") site.startAgent(name);
        }
        await site.until("the copy", () =>
          /stream-copying.*THSM_SHARE/.test(site.logs.get("agent-s1")!),
        );
        await site.stop("agent-s1");
        site.startAgent("s1");
        await site.until("the end of the copy", () =>
          site.servers.every((name) => !existsSync(site.path(name, "agent.await-streams"))),
        );
        await site.stop("s1");
        const after = await site.until("the other servers", async () => {
          const found = await states(1).catch(() => undefined);
          return JSON.stringify(found ?? null).includes("null") ? undefined : found;
        });
        expect(after).to.deep.equal(before);
      });
    },
  );
}
