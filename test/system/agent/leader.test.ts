/** Three servers with agents, which take each other for distant, and a client that signs continuously. */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { LeaderPlacer } from "../../../src/agent/leader-placer.js";
import { connect, type HsmClient } from "../../../src/client/index.js";
import {
  agentConfigOf,
  readAgentConfig,
  writeAgentConfig,
} from "../../../src/deployment/agent-config.js";
import { placementCalls } from "../../../src/deployment/agent-permissions.js";
import { silentLogger } from "../../../src/log.js";
import { canChooseLeader } from "../../../src/streams/connection/server-versions.js";
import { infoOf } from "../../../src/streams/layout/shrink.js";
import { AgentCluster } from "../../support/agents.js";
import { eventually } from "../../support/eventually.js";
import { natsServers, versionOf } from "../../support/nats-servers.js";
import { procedure } from "../../support/steps.js";
import { need, needs, slow } from "../../support/needs.js";

const capable = natsServers.filter((one) => canChooseLeader(versionOf(one)));
needs(need(capable.length > 0, "nats-server 2.11 or later")).note("the placement of the leader");

for (const binary of capable) {
  describe(`the leader of THSM_REQ, which agents move near the signing client, on nats-server ${versionOf(binary)}`, function () {
    this.timeout(300_000);
    const site = new AgentCluster({ servers: 3, binary });
    const step = procedure();
    let operator: NatsConnection;
    let client: HsmClient | undefined;
    let sign: () => Promise<unknown>;
    after(async () => {
      await client?.close();
      await site.close();
    });

    const leader = (): Promise<string> =>
      site.until(
        "a leader",
        async () => (await infoOf(operator, "THSM_REQ").catch(() => undefined))?.cluster?.leader,
      );
    const handovers = (): string[] =>
      site.servers.filter((name) => site.logs.get(`agent-${name}`)?.includes('"leader-handover"'));
    const set = async (server: string, ...flags: string[]): Promise<string> => {
      const { code, text } = await site.thsm(`${server}/agent.toml`, "agent", "set", ...flags);
      expect(code, text).to.equal(0);
      return text;
    };

    step("starts on a server other than the client's", async () => {
      await site.install();
      for (const server of site.servers) {
        const file = site.at(server, "agent.toml");
        const config = agentConfigOf(await readAgentConfig(file), { leaderDistanceMs: 0 });
        await writeAgentConfig(file, config);
      }
      await site.start();
      site.startNodes();
      // This leaves only s2 to the client.
      const [shown] = await Promise.all([
        set("s2", "--place-leader", "off"),
        set("s1", "--block", "alice"),
        set("s3", "--block", "alice"),
      ]);
      expect(shown).to.match(/^placement +off$/m);
      operator = await site.connect("op", 1);
      await site.until("another leader", async () => {
        if ((await leader()) !== "s2") return true;
        await operator.request(placementCalls.stepDown, "", { timeout: 30_000 });
        return false;
      });
      await site.until("the nodes", () =>
        ["n1", "n2", "n3"].every((node) => site.logs.get(node)?.includes('"serving"')),
      );
      client = await connect({ configFile: site.at("alice/client.toml") });
      const key = { token: "zones", label: "k", algorithm: "ed25519" } as const;
      const { keyId } = await client.generateKey(key);
      const session = await client.openSession("zones", "test");
      sign = () => session.sign({ keyId, encoding: "eddsa", data: randomBytes(32) });
    });

    step(
      "is not moved if the NATS login lacks the permission to find out which client sends the requests",
      async () => {
        const before = await leader();
        const placer = new LeaderPlacer(operator, silentLogger);
        for (let pass = 0; pass < 35; pass++) {
          await sign();
          await placer.pass(true, 0);
        }
        expect(await leader()).to.equal(before);
      },
    );

    needs(slow).using(step)("is not moved while --place-leader is off", async () => {
      for (let second = 0; second < 45; second++) await Promise.all([sign(), delay(1000)]);
      expect(handovers()).to.deep.equal([]);
    });

    step("moves to the client's server, and no signature fails", async () => {
      expect(await set("s2", "--place-leader", "on")).to.match(/^placement +on$/m);
      const done = new AbortController();
      const signing = async (): Promise<void> => {
        while (!done.signal.aborted) await Promise.all([sign(), delay(50)]);
        await sign();
      };
      const moved = async (): Promise<void> => {
        await eventually("a handover", () => handovers().length > 0, 200_000);
        await site.until("s2 to lead", async () => (await leader()) === "s2");
      };
      await Promise.all([signing(), moved().finally(() => done.abort())]);
      expect(handovers()).to.deep.equal(["s2"]);
    });
  });
}
