/** One server with its agent, and programs that misuse a member's login. */
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { connect, type HsmClient } from "../../../src/client/index.js";
import { silentLogger } from "../../../src/base/log.js";
import { AgentCluster } from "../../support/agents.js";
import { failure } from "../../support/errors.js";
import { needs, slow } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";

const flooder = fileURLToPath(new URL("../../support/flooder.js", import.meta.url));

describe("the agent's limit on each NATS login's connections and messages", function () {
  this.timeout(180_000);
  const site = new AgentCluster({ storage: 512 << 20, isMonitored: true });
  const step = procedure();
  let client: HsmClient | undefined;
  let sign: () => Promise<unknown>;
  after(async () => {
    await client?.close();
    await site.close();
  });

  const misuse = (name: string, ...how: string[]): void => {
    const args = [flooder, site.path(name), name, site.cluster.servers[0]!, ...how];
    site.spawn(`flooder-${name}`, process.execPath, args);
  };
  const warning = (pattern: RegExp) =>
    site.until(`${pattern}`, async () =>
      (await site.state())?.warnings.find((one) => pattern.test(one)),
    );
  const noWarning = (pattern: RegExp) =>
    site.until(`no ${pattern}`, async () => {
      const state = await site.state();
      return !!state?.roster && !state.warnings.some((one) => pattern.test(one));
    });

  step("lets a cluster start and generate a 2-of-3 key", async () => {
    await site.install();
    await site.start();
    await site.startServing();
    const alice = (client = await connect({
      configFile: site.path("alice/client.toml"),
      log: silentLogger,
    }));
    const { keyId } = await alice.generateKey({ token: "zones", label: "k", algorithm: "ed25519" });
    const session = await alice.openSession("zones", "test");
    sign = () => session.sign({ keyId, encoding: "eddsa", data: Buffer.from("text") });
    await sign();
  });

  step(
    "suspends a client that holds too many connections, and names the client in thsm status",
    async () => {
      misuse("bob", "hold", "140");
      await warning(/bob holds more than 128 connections, and is suspended/);
      await site.stop("flooder-bob");
      const { text } = await site.thsmAs(
        "op/operator.toml",
        "status",
        "--as",
        site.path("op/operator.toml"),
      );
      expect(text).to.include("bob holds more than 128 connections");
      await failure(site.connect("bob"), "ERR_BROKER_UNREACHABLE");
      await sign();
    },
  );

  step(
    "suspends a node that floods NATS, and lifts the suspension when a key cannot sign without that node",
    async () => {
      // This subject has no stream, and no subscriber whose speed would matter.
      misuse("n3", "publish", "20000000", "thsm.v1.round.n3.none.x");
      await warning(/n3 publishes more than its budget, and is suspended/);
      await site.until("n3 to lose NATS", () => site.logs.get("n3")?.includes('"nats-lost"'));
      await site.stop("flooder-n3");
      await sign();
      await site.stop("n2");
      await noWarning(/n3 [^.]*is suspended/);
      await sign();
    },
  );

  step("lifts all suspensions of logins when the agent is stopped", async () => {
    await site.stop("agent-s1", "SIGTERM");
    await site.until("bob's login", () => site.connect("bob").catch(() => undefined));
  });

  needs(slow).using(step)(
    "frees connections on a server that is too full to admit its own agent",
    async () => {
      await site.stop("agent-s1");
      misuse("alice", "hold", "300");
      await site.until("a full server", () => site.logs.get("s1")?.includes("maximum connections"));
      site.startAgent("s1");
      await warning(/alice holds more than 128 connections, and is suspended/);
      await site.stop("flooder-alice");
      await noWarning(/cannot connect/);
      await site.connect("bob");
    },
  );
});
