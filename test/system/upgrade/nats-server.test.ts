/** @module A single server goes from Debian 12's nats-server straight to the packaged one, as docs/install/upgrade.md permits. */
import { readFile } from "node:fs/promises";
import { expect } from "chai";
import {
  agentConfigOf,
  readAgentConfig,
  writeAgentConfig,
} from "../../../src/deployment/agent-config.js";
import { AgentCluster } from "../../support/agents.js";
import { natsServers, versionOf } from "../../support/nats-servers.js";
import { need, needs } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";

const [debians = "", packaged = ""] = ["2.9.", "2.15."].map((series) =>
  natsServers.find((binary) => versionOf(binary).startsWith(series)),
);

needs(need(debians !== "" && packaged !== "", "nats-server 2.9 and 2.15")).describe(
  "a single NATS server that is upgraded from nats-server 2.9",
  function () {
    this.timeout(240_000);
    const site = new AgentCluster({ binary: debians });
    const step = procedure();
    after(() => site.close());

    async function succeeds(config: string, ...args: string[]): Promise<void> {
      const { code, text } = await site.thsmAs(config, ...args);
      expect(code, text).to.equal(0);
    }
    const sign = (): Promise<void> =>
      succeeds(
        "alice/client.toml",
        "sign",
        "--key",
        "zsk",
        "-o",
        "/dev/null",
        site.path("s1/agent.toml"),
      );
    const doctor = async (): Promise<string> => (await site.thsmAs("s1", "doctor")).text;

    async function restart(): Promise<void> {
      for (const name of ["agent-s1", "s1"]) await site.stop(name, "SIGTERM");
      await site.start();
    }

    step("keeps the cluster's keys and audit log on nats-server 2.15", async () => {
      await site.install();
      await site.start();
      await site.startServing();
      await succeeds(
        "alice/client.toml",
        "key",
        "generate",
        "--label",
        "zsk",
        "--algorithm",
        "ed25519",
      );
      await sign();
      site.binary = packaged;
      await restart();
      await sign();
      await succeeds("alice/client.toml", "audit", "verify", "--as", site.path("aud/auditor.toml"));
    });

    step("is reported by thsm doctor until it is configured to sync writes to disk", async () => {
      expect(await doctor()).to.match(
        /^SERVER_UNSYNCED .* syncAlways = true .*\n.*EDITOR.*agent\.toml/m,
      );
      const file = site.path("s1/agent.toml");
      await writeAgentConfig(
        file,
        agentConfigOf(await readAgentConfig(file), { syncAlways: true }),
      );
      await site.until("server.conf", async () =>
        /^ *sync_interval/m.test(await readFile(site.path("s1/server.conf"), "utf8")),
      );
      await restart();
      expect(await doctor()).to.not.match(/SERVER_UNSYNCED|SETTING_WRONG/);
    });
  },
);
